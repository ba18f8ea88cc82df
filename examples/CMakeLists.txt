# Short programs to read and copy. README.md says what each of them shows.

lifering_program(hello_cluster SOURCES hello_cluster.cpp)

if(LIFERING_COMPAT)
  lifering_program(proxy_upstreams SOURCES proxy_upstreams.cpp LINKS lifering::compat)
endif()

add_subdirectory(tenant_router)

find_package(nlohmann_json QUIET)
if(lifering_httplib_FOUND AND nlohmann_json_FOUND)
  lifering_program(ring_from_consul SOURCES ring_from_consul.cpp LINKS PkgConfig::lifering_httplib nlohmann_json::nlohmann_json)
else()
  message(STATUS "ring_from_consul left out: it needs pkg-config, cpp-httplib and nlohmann-json")
endif()

# gRPC's libraries aren't built with sanitizers, and its classes differ in a program that is.
if(TARGET lifering::postgres AND LIFERING_CONTROL AND NOT LIFERING_SANITIZE)
  add_subdirectory(tenant_service)
endif()

add_subdirectory(guide)
