# Fuzz targets on libFuzzer, which comes with Clang. Without sanitizers they are only built; tests/README.md explains how
# to run them for long.

if(NOT CMAKE_CXX_COMPILER_ID STREQUAL "Clang" OR NOT TARGET lifering_wire)
  message(STATUS "Skipping the fuzz targets: requires Clang")
  return()
endif()

set(LIFERING_FUZZ_SECONDS 5 CACHE STRING "How long the test run fuzzes each target")

# The fuzzer is guided by the coverage of the code that parses. Elsewhere the counters would only slow other tests down.
# These are the counters of -fsanitize=fuzzer-no-link, with which Clang would reject the precompiled headers.
if(LIFERING_SANITIZE MATCHES "^address")
  set(coverage_options -fsanitize-coverage=inline-8bit-counters,indirect-calls,trace-cmp,pc-table)
  add_compile_options(${coverage_options})
  foreach(layer base swim wire net sim client control cache_shards http)
    if(TARGET lifering_${layer})
      target_compile_options(lifering_${layer} PRIVATE ${coverage_options})
    endif()
  endforeach()
endif()

# lifering_fuzz(<target> <layer>... [CORPUS <directory>])
#
# The program fuzz_<target>, and where sanitizers are on its ctest entry: a few seconds from the recorded inputs, which
# are in corpus/<target> and in the directory that is named beside it. What it finds is written to the build tree, never to
# the sources. The seed is fixed, so that a run fails for the change under test and not by luck.
function(lifering_fuzz target)
  set(program fuzz_${target})
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "CORPUS" "")
  list(TRANSFORM arg_UNPARSED_ARGUMENTS PREPEND lifering_ OUTPUT_VARIABLE layers)
  list(PREPEND arg_CORPUS ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${target})
  add_executable(${program} ${target}.cpp entry.cpp)
  target_include_directories(${program} PRIVATE ${LIFERING_TEST_ROOTS})
  target_link_libraries(${program} PRIVATE ${layers} lifering_development)
  lifering_use_precompiled_header(${program} program)
  target_link_options(${program} PRIVATE -fsanitize=fuzzer)
  set_target_properties(${program} PROPERTIES CXX_EXTENSIONS OFF)
  if(LIFERING_SANITIZE MATCHES "^address")
    set(found ${CMAKE_CURRENT_BINARY_DIR}/found/${target})
    file(MAKE_DIRECTORY ${found})
    math(EXPR timeout "${LIFERING_FUZZ_SECONDS} + 60")
    lifering_add_test(${program}
      COMMAND ${program} -seed=1 -max_total_time=${LIFERING_FUZZ_SECONDS} -rss_limit_mb=1024 -print_final_stats=1
              -artifact_prefix=${CMAKE_CURRENT_BINARY_DIR}/${target}- ${found} ${arg_CORPUS}
      LABELS long TIMEOUT ${timeout})
  endif()
endfunction()

lifering_fuzz(datagram wire swim base)
lifering_fuzz(body wire swim base)
lifering_fuzz(stream wire swim base)
lifering_fuzz(encrypted wire swim base)
lifering_fuzz(protocol wire swim base)
lifering_fuzz(secure_channel wire swim base)
lifering_fuzz(key_file wire swim base)
lifering_fuzz(endpoint base)
lifering_fuzz(seed net wire swim base)
lifering_fuzz(datagram_stream net wire swim base)
if(LIFERING_CLIENT)
  lifering_fuzz(ring_table client net ring wire swim base)
endif()
if(LIFERING_CONTROL)
  lifering_fuzz(control control)
endif()
if(LIFERING_HTTP)
  lifering_fuzz(http_request http)
endif()
if(TARGET lifering_cache_shards)
  lifering_fuzz(shards_codec cache_shards ring wire swim base)
  lifering_fuzz(shards_machine cache_shards ring wire swim base)
endif()
if(TARGET lifering_sim)
  lifering_fuzz(scenario sim lifecycle ring wire swim base CORPUS ${PROJECT_SOURCE_DIR}/tests/sim/scenarios)
endif()
