# Programs to read and copy. README.md describes what each of them shows.

add_subdirectory(basics)

# The services of the top-level README.md and of tutorial.md, whose readers use services/greeter/CMakeLists.txt.
if(LIFERING_HTTP AND LIFERING_CONTROL AND lifering_httplib_FOUND)
  set(links lifering::http lifering::control PkgConfig::lifering_httplib)
  lifering_program(route_http SOURCES services/route_http.cpp LINKS ${links})
  lifering_program(greeter SOURCES services/greeter/greeter.cpp LINKS ${links})
  target_include_directories(greeter PRIVATE services)
endif()

if(NOT LIFERING_BUILD_SERVICES)
  return()
endif()

# Readers of the guide build these with services/CMakeLists.txt.
if(NOT TARGET greeter)
  message(STATUS "Skipping the HTTP example services: requires lifering::http, lifering::control and cpp-httplib")
elseif(NOT LIFERING_SANITIZE)
  lifering_program(route_tenants SOURCES services/route_tenants.cpp LINKS ${links} lifering::balancer)
  lifering_program(rate_limiter SOURCES services/rate_limiter.cpp LINKS ${links})
  if(TARGET lifering::cache)
    lifering_program(user_cache SOURCES services/user_cache.cpp LINKS ${links} lifering::cache nlohmann_json::nlohmann_json)
  endif()
  find_package(PostgreSQL QUIET)
  if(TARGET lifering::cache AND PostgreSQL_FOUND)
    lifering_program(shop SOURCES services/shop/shop.cpp LINKS ${links} lifering::cache lifering::balancer PostgreSQL::PostgreSQL)
    target_include_directories(shop PRIVATE services)
  else()
    message(STATUS "Skipping example shop: requires lifering::cache and libpq")
  endif()
endif()

if(NOT LIFERING_HAS_GRPC OR NOT LIFERING_CONTROL)
  message(STATUS "Skipping the gRPC examples: requires lifering::control, pkg-config, and gRPC 1.51 or later with its protoc plugin")
elseif(NOT LIFERING_SANITIZE)
  add_subdirectory(services/grpc_greeter)
  if(TARGET lifering::postgres)
    add_subdirectory(services/tenant_service)
  endif()
endif()
