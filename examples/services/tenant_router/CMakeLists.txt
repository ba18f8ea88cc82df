# An HTTP router and a service behind it. Boost.Beast consists of headers only.

find_package(Boost 1.74 CONFIG QUIET)
if(NOT Boost_FOUND)
  message(STATUS "tenant_router left out: it needs Boost 1.74 or later")
  return()
endif()

lifering_program(tenant_router SOURCES tenant_router.cpp
  LINKS lifering::balancer $<TARGET_NAME_IF_EXISTS:lifering::control> Boost::headers)
target_include_directories(tenant_router PRIVATE ..)
# Boost 1.74 doesn't know that clang has standard coroutines.
target_compile_definitions(tenant_router PRIVATE BOOST_ASIO_HAS_CO_AWAIT BOOST_ASIO_HAS_STD_COROUTINE)
