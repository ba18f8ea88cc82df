# Tests of lib/components/compat, mostly against the results of the real systems that tests/core/ring/oracles records.

if(LIFERING_COMPAT)
  lifering_test(compat
    SOURCES envoy_test.cpp haproxy_test.cpp ketama_test.cpp nginx_test.cpp properties_test.cpp slots_test.cpp text_test.cpp
    LAYERS base ring compat)
  target_compile_definitions(compat_test PRIVATE LIFERING_RING_ORACLES="${PROJECT_SOURCE_DIR}/tests/core/ring/oracles")
  target_include_directories(compat_test PRIVATE ${LIFERING_TEST_ROOTS})
endif()
