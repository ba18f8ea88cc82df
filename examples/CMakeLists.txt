# Short programs to read and copy. README.md says what each of them shows.

lifering_program(hello_cluster SOURCES hello_cluster.cpp)

if(LIFERING_COMPAT)
  lifering_program(proxy_upstreams SOURCES proxy_upstreams.cpp LINKS lifering::compat)
endif()

# Boost.Beast consists of headers only.
find_package(Boost 1.74 CONFIG QUIET)
if(Boost_FOUND)
  lifering_program(tenant_router SOURCES tenant_router.cpp
    LINKS lifering::balancer $<TARGET_NAME_IF_EXISTS:lifering::control> Boost::headers)
  # Boost 1.74 doesn't know that clang has standard coroutines.
  target_compile_definitions(tenant_router PRIVATE BOOST_ASIO_HAS_CO_AWAIT BOOST_ASIO_HAS_STD_COROUTINE)
else()
  message(STATUS "tenant_router left out: it needs Boost 1.74 or later")
endif()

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
