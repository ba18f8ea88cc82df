# The tests: one directory for each layer of lib/, and the kinds that need more than one. README.md is the map.

set(LIFERING_TESTS base ring compat swim wire net cluster handoff programs control client http testing proxies hosts balancer ownership cache adapters chaos operations sim stress model fuzz package guide lint upgrade
  CACHE STRING "Directories of tests/ to build")
set(LIFERING_COMPARE_WITH "" CACHE PATH "Another build of these sources, whose simulated runs must equal ours")

set(LIFERING_TEST_ROOTS ${CMAKE_CURRENT_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR}/core ${CMAKE_CURRENT_SOURCE_DIR}/components)

if(LIFERING_BUILD_TESTS)
  if(LIFERING_SANITIZE)
    add_compile_definitions(LIFERING_SANITIZED)
  endif()
  # Each change to the library links dozens of test programs again.
  include(CheckLinkerFlag)
  check_linker_flag(CXX -fuse-ld=mold LIFERING_HAS_MOLD)
  if(LIFERING_HAS_MOLD)
    set(CMAKE_LINKER_TYPE MOLD)
  endif()
  include(../cmake/testing.cmake)
  add_subdirectory(support)
  if(NOT LIFERING_SANITIZE MATCHES thread)
    lifering_check_headers()
  endif()
  foreach(directory IN LISTS LIFERING_TESTS)
    foreach(root IN LISTS LIFERING_TEST_ROOTS)
      if(EXISTS ${root}/${directory}/CMakeLists.txt)
        add_subdirectory(${root}/${directory})
      endif()
    endforeach()
  endforeach()
  # One seed must replay a run with every compiler and build type.
  if(LIFERING_COMPARE_WITH)
    lifering_add_test(equal_traces LABELS long
      COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/compare_traces.sh --as-built ${LIFERING_COMPARE_WITH} ${PROJECT_BINARY_DIR} sim swim)
  endif()
  # Clang takes three times as long to optimize sanitized code as to compile it. That pays only where tests compute.
  foreach(target lifering_base lifering_ring lifering_compat lifering_swim lifering_wire lifering_sim
      lifering_balancer_machine ring_test stress_test swim_test wire_test)
    if(LIFERING_SANITIZE MATCHES "^address" AND TARGET ${target})
      target_compile_options(${target} PRIVATE -O1)
      set_target_properties(${target} PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
    endif()
  endforeach()
  # The simulators spend far more time in these targets than GCC does.
  foreach(target lifering_base lifering_ring lifering_swim lifering_wire lifering_lifecycle lifering_sim lifering_cache_shards
      lifering_handoff_machine handoff_machine_test)
    if(CMAKE_BUILD_TYPE STREQUAL RelWithDebInfo AND TARGET ${target})
      target_compile_options(${target} PRIVATE -O2)
      set_target_properties(${target} PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
    endif()
  endforeach()
elseif(LIFERING_BUILD_SIMULATOR)
  add_subdirectory(sim)
endif()

if(LIFERING_BUILD_BENCHMARKS)
  find_package(benchmark REQUIRED)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/bench/CMakeLists.txt)
    add_subdirectory(bench)
  endif()
endif()
