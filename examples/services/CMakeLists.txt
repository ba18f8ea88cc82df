# The tutorial's project adds this directory with add_subdirectory(). lifering's own build lists the programs in ../CMakeLists.txt.
find_package(Boost 1.74 CONFIG REQUIRED)
find_package(PostgreSQL REQUIRED)

add_library(http_server STATIC http_server.cpp)
target_compile_features(http_server PUBLIC cxx_std_20)
target_link_libraries(http_server PUBLIC Boost::headers)
# Boost 1.74 doesn't know that clang has standard coroutines.
target_compile_definitions(http_server PUBLIC BOOST_ASIO_HAS_CO_AWAIT BOOST_ASIO_HAS_STD_COROUTINE)

function(add_service name)
  add_executable(${name} ${name}.cpp)
  target_link_libraries(${name} PRIVATE lifering::http lifering::control PkgConfig::httplib ${ARGN})
  set_target_properties(${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
endfunction()

add_service(user_cache lifering::cache)
add_service(route_tenants lifering::balancer)
add_service(shop http_server lifering::cache lifering::balancer PostgreSQL::PostgreSQL)
