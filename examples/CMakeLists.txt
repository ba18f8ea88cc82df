# Programs to read and copy. README.md describes what each of them shows.

add_subdirectory(basics)

# The service of tutorial.md, which has a separate test. Readers of the tutorial build it with services/greeter/CMakeLists.txt.
if(LIFERING_HTTP AND LIFERING_CONTROL AND lifering_httplib_FOUND)
  lifering_program(greeter SOURCES services/greeter/greeter.cpp LINKS lifering::http lifering::control PkgConfig::lifering_httplib)
endif()

if(NOT LIFERING_BUILD_SERVICES)
  return()
endif()

if(TARGET greeter AND NOT LIFERING_SANITIZE)
  set(links lifering::http lifering::control PkgConfig::lifering_httplib)
  lifering_program(route_tenants SOURCES services/route_tenants.cpp LINKS ${links} lifering::balancer)
  if(TARGET lifering::cache)
    lifering_program(user_cache SOURCES services/user_cache.cpp LINKS ${links} lifering::cache)
  endif()
endif()

# The services on Boost.Beast, which is slow to compile. Readers of the guide build them with services/CMakeLists.txt.
find_package(Boost 1.74 CONFIG QUIET)
if(Boost_FOUND AND NOT LIFERING_SANITIZE)
  add_library(http_server STATIC services/http_server.cpp)
  target_include_directories(http_server PUBLIC services)
  target_compile_features(http_server PUBLIC cxx_std_20)
  target_link_libraries(http_server PUBLIC Boost::headers PRIVATE lifering_development)
  set_target_properties(http_server PROPERTIES CXX_EXTENSIONS OFF)
  # Boost 1.74 doesn't know that clang has standard coroutines.
  target_compile_definitions(http_server PUBLIC BOOST_ASIO_HAS_CO_AWAIT BOOST_ASIO_HAS_STD_COROUTINE)

  # guide_service(<name> <target>...): services/<name>.cpp becomes the program <name>, if all of these targets exist.
  function(guide_service name)
    foreach(link IN ITEMS lifering::control ${ARGN})
      if(NOT TARGET ${link})
        message(STATUS "Skipping example ${name}: requires ${link}")
        return()
      endif()
    endforeach()
    lifering_program(${name} SOURCES services/${name}.cpp LINKS http_server lifering::control ${ARGN})
  endfunction()

  find_package(PostgreSQL QUIET)
  guide_service(shop lifering::cache lifering::balancer PostgreSQL::PostgreSQL)
elseif(NOT Boost_FOUND)
  message(STATUS "Skipping example shop: requires Boost 1.74 or later")
endif()

if(NOT LIFERING_HAS_GRPC)
  message(STATUS "Skipping the gRPC examples: requires pkg-config, and gRPC 1.51 or later with its protoc plugin")
elseif(NOT LIFERING_SANITIZE)
  add_subdirectory(services/grpc_greeter)
  if(TARGET lifering::postgres AND LIFERING_CONTROL)
    add_subdirectory(services/tenant_service)
  endif()
endif()
