# Programs on the public interface alone. README.md says what each of them shows.

add_subdirectory(agent)
add_subdirectory(ring)

foreach(program hello_cluster shard_cache tenant_router)
  lifering_program(${program} SOURCES ${program}.cpp)
endforeach()

if(LIFERING_COMPAT)
  lifering_program(proxy_upstreams SOURCES proxy_upstreams.cpp LINKS lifering::compat)
endif()

# Speaks HTTP and JSON, which nothing else here does.
find_path(LIFERING_HTTPLIB_INCLUDE_DIR httplib.h)
find_library(LIFERING_HTTPLIB cpp-httplib)
find_package(nlohmann_json QUIET)
mark_as_advanced(LIFERING_HTTPLIB_INCLUDE_DIR LIFERING_HTTPLIB)
if(LIFERING_HTTPLIB_INCLUDE_DIR AND LIFERING_HTTPLIB AND nlohmann_json_FOUND)
  lifering_program(ring_from_consul SOURCES ring_from_consul.cpp LINKS ${LIFERING_HTTPLIB} nlohmann_json::nlohmann_json)
else()
  message(STATUS "ring_from_consul left out: it needs cpp-httplib and nlohmann-json")
endif()
