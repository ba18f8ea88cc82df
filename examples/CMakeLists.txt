# Programs to read and copy. README.md says what each of them shows.

add_subdirectory(basics)

# tutorial.md, which has a test of its own. services/greeter/CMakeLists.txt is the reader's file.
if(LIFERING_CONTROL AND lifering_httplib_FOUND)
  lifering_program(greeter SOURCES services/greeter/greeter.cpp LINKS lifering::control PkgConfig::lifering_httplib)
endif()

# guide_service(<name> <target>...): services/<name>.cpp becomes the program <name>, if all of these targets exist.
# services/CMakeLists.txt is the reader's file.
function(guide_service name)
  set(links lifering::control PkgConfig::lifering_httplib ${ARGN})
  foreach(link IN LISTS links)
    if(NOT TARGET ${link})
      message(STATUS "${name} left out: it needs ${link}")
      return()
    endif()
  endforeach()
  lifering_program(${name} SOURCES services/${name}.cpp LINKS ${links})
endfunction()

find_package(PostgreSQL QUIET)
guide_service(user_cache lifering::cache)
guide_service(route_tenants lifering::balancer)
guide_service(pins)
guide_service(hold_tenants lifering::postgres PostgreSQL::PostgreSQL)
guide_service(shop lifering::cache lifering::balancer lifering::postgres PostgreSQL::PostgreSQL)

add_subdirectory(services/tenant_router)

# gRPC's libraries aren't built with sanitizers, and its classes differ in a program that is.
if(TARGET lifering::postgres AND LIFERING_CONTROL AND NOT LIFERING_SANITIZE)
  add_subdirectory(services/tenant_service)
endif()
