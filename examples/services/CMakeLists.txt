# The reader's file: the tutorial's project adds this folder. lifering's own build lists the programs in ../CMakeLists.txt.
find_package(PostgreSQL REQUIRED)

function(add_service name)
  add_executable(${name} ${name}.cpp)
  target_link_libraries(${name} PRIVATE lifering::control PkgConfig::httplib ${ARGN})
  set_target_properties(${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
endfunction()

add_service(user_cache lifering::cache)
add_service(route_tenants lifering::balancer)
add_service(pins)
add_service(hold_tenants lifering::postgres PostgreSQL::PostgreSQL)
add_service(shop lifering::cache lifering::balancer lifering::postgres PostgreSQL::PostgreSQL)
