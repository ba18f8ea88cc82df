# The tutorial's project adds this directory with add_subdirectory(). lifering's own build lists the programs in ../CMakeLists.txt.
find_package(nlohmann_json REQUIRED)
find_package(PostgreSQL REQUIRED)

function(add_service name source)
  add_executable(${name} ${source})
  target_include_directories(${name} PRIVATE .)
  target_link_libraries(${name} PRIVATE lifering::http lifering::control ${ARGN})
  target_compile_features(${name} PRIVATE cxx_std_23)
  set_target_properties(${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
endfunction()

add_service(user_cache user_cache.cpp PkgConfig::httplib lifering::cache nlohmann_json::nlohmann_json)
add_service(rate_limiter rate_limiter.cpp)
add_service(sessions sessions.cpp)
add_service(route_tenants route_tenants.cpp PkgConfig::httplib lifering::balancer)
add_service(shop shop/shop.cpp PkgConfig::httplib lifering::cache lifering::balancer PostgreSQL::PostgreSQL)

find_package(SQLite3)
if(SQLite3_FOUND)
  add_service(replicated_store replicated_store/replicated_store.cpp PkgConfig::httplib SQLite3::SQLite3)
endif()
