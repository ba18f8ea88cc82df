# What a service expects of the library: the header-only adapters for Asio and gRPC, and what all components have in common.

if(LIFERING_CACHE AND LIFERING_CLIENT AND LIFERING_CONTROL AND LIFERING_HTTP AND LIFERING_OWNERSHIP)
  lifering_test(components SOURCES blocked_listener_test.cpp component_start_test.cpp timeouts_test.cpp
    LINKS lifering::client lifering::testing lifering::balancer lifering::cache lifering::control lifering::http lifering::ownership
    LABELS unit long WAITS)
endif()

if(LIFERING_CACHE)
  lifering_test(asio SOURCES asio_test.cpp LINKS lifering::testing lifering::cache WAITS)

  find_path(LIFERING_BOOST_INCLUDE_DIR boost/asio.hpp)  # A package of the headers alone has no file for find_package().
  mark_as_advanced(LIFERING_BOOST_INCLUDE_DIR)
  if(LIFERING_BOOST_INCLUDE_DIR AND NOT LIFERING_SANITIZE MATCHES thread)
    lifering_test(boost_asio SOURCES asio_test.cpp LINKS lifering::testing lifering::cache LABELS unit long WAITS)
    target_include_directories(boost_asio_test SYSTEM PRIVATE ${LIFERING_BOOST_INCLUDE_DIR})
    target_compile_definitions(boost_asio_test PRIVATE LIFERING_TEST_BOOST)
  endif()
endif()

if(NOT LIFERING_SANITIZE)
  set(versions ${PROJECT_BINARY_DIR}/tests/package/newest)
  lifering_add_test(adapters.newest_versions LABELS long release TIMEOUT 3600
    COMMAND nice bash ${PROJECT_SOURCE_DIR}/tests/package/with_versions.sh newest ${versions}
      bash ${CMAKE_CURRENT_SOURCE_DIR}/newest_versions.sh ${versions}/adapters
    PROPERTIES SKIP_RETURN_CODE 77 RESOURCE_LOCK newest_versions)
endif()

if(NOT LIFERING_HAS_GRPC OR NOT TARGET lifering::ownership)
  message(STATUS "Skipping the gRPC tests: requires LIFERING_BUILD_SERVICES, and gRPC 1.51 or later with its protoc plugin")
  return()
endif()

lifering_grpc_service(echo_protocol echo.proto)
lifering_test(grpc SOURCES grpc_test.cpp
  LINKS lifering::testing echo_protocol lifering::grpc lifering::ownership LABELS unit long WAITS)
set_target_properties(grpc_test PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)  # gRPC requires NDEBUG.

find_program(LIFERING_PYTHON python3 HINTS /usr/bin)
if(LIFERING_PYTHON AND NOT LIFERING_SANITIZE)
  # Many gRPC services are built without exceptions.
  lifering_program(echo_member SOURCES echo_member.cpp LINKS echo_protocol lifering::grpc)
  target_compile_options(echo_member PRIVATE -fno-exceptions)
  set_target_properties(echo_member PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
  lifering_add_test(grpc.load COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/grpc_load_test.py $<TARGET_FILE:echo_member>
    LABELS process long WAITS TIMEOUT 900 PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: ")
endif()

if(TARGET echo_member AND LIFERING_CLIENT AND TARGET lifering::cache AND TARGET lifering::control AND TARGET lifering-cli)
  lifering_program(one_ring_member SOURCES one_ring_member.cpp
    LINKS lifering::client echo_protocol lifering::grpc lifering::balancer lifering::cache lifering::control lifering::ownership)
  lifering_add_test(one_ring
    COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/one_ring_test.py $<TARGET_FILE:one_ring_member> $<TARGET_FILE:lifering-cli>
    LABELS process long WAITS TIMEOUT 900 PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: ")
endif()
