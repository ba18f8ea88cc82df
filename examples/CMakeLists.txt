# Programs on the public interface alone. README.md says what each of them shows.

add_subdirectory(programs/agent)
add_subdirectory(programs/ring)

lifering_program(hello_cluster SOURCES hello_cluster.cpp)

if(LIFERING_SHARDS)
  add_subdirectory(programs/cache)
endif()

if(LIFERING_COMPAT)
  lifering_program(proxy_upstreams SOURCES proxy_upstreams.cpp LINKS lifering::compat)
endif()

# These speak HTTP. cpp-httplib's classes change with the macros that it was built with, which pkg-config knows.
find_package(PkgConfig QUIET)
if(PkgConfig_FOUND)
  pkg_check_modules(lifering_httplib QUIET IMPORTED_TARGET GLOBAL cpp-httplib)
endif()

if(lifering_httplib_FOUND)
  lifering_program(tenant_router SOURCES tenant_router.cpp LINKS PkgConfig::lifering_httplib)
else()
  message(STATUS "tenant_router left out: it needs pkg-config and cpp-httplib")
endif()

find_package(nlohmann_json QUIET)
if(lifering_httplib_FOUND AND nlohmann_json_FOUND)
  add_subdirectory(programs/cli)
  lifering_program(ring_from_consul SOURCES ring_from_consul.cpp LINKS PkgConfig::lifering_httplib nlohmann_json::nlohmann_json)
else()
  message(STATUS "lifering and ring_from_consul left out: they need pkg-config, cpp-httplib and nlohmann-json")
endif()
