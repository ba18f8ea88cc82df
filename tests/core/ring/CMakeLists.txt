# Single-threaded tests of lib/core/ring. Those with threads are in tests/stress.

lifering_test(ring
  SOURCES
    balance_test.cpp
    claims_test.cpp
    classic_test.cpp
    crc32_test.cpp
    diff_test.cpp
    known_owners_test.cpp
    oracle_test.cpp
    placement_test.cpp
    reference_test.cpp
    replicas_test.cpp
    set_function_test.cpp
    stable_placement_test.cpp
    weight_test.cpp
  LAYERS base ring)
if(TARGET ring_test)
  target_compile_definitions(ring_test PRIVATE LIFERING_RING_ORACLES="${CMAKE_CURRENT_SOURCE_DIR}/oracles")
  target_include_directories(ring_test PRIVATE ${LIFERING_TEST_ROOTS})
endif()

# This test replaces operator new, so it needs a separate program.
lifering_test(ring_allocation
  SOURCES allocation_test.cpp
  LAYERS base ring
  LABELS unit long)

if(TARGET lifering-cli)
  lifering_add_test(ring.program
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/lifering_ring_test.sh $<TARGET_FILE:lifering-cli> ${CMAKE_CURRENT_SOURCE_DIR}/oracles
    LABELS process long)
endif()

if(TARGET ring_from_consul AND TARGET lifering-cli AND NOT LIFERING_SANITIZE)
  lifering_add_test(ring.consul
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/consul_test.sh $<TARGET_FILE:ring_from_consul> $<TARGET_FILE:lifering-cli>
      ${CMAKE_CURRENT_BINARY_DIR}/consul
    LABELS process long WAITS PROPERTIES SKIP_RETURN_CODE 77)
endif()

# The same tests, cross-compiled for other processors. Builds with sanitizers needn't repeat them.
if(NOT LIFERING_SANITIZE)
  foreach(arch aarch64 s390x i686)
    lifering_add_test(ring.${arch}
      COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/cross_test.sh ${arch} ${CMAKE_CURRENT_BINARY_DIR}/${arch}
      LABELS release TIMEOUT 900 PROPERTIES SKIP_RETURN_CODE 77)
  endforeach()
endif()
