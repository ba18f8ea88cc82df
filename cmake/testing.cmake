# How tests are built and registered with ctest. tests/README.md explains the labels.

# The programs that each suite of tests/run.sh runs.
add_custom_target(short_tests)
add_custom_target(all_tests)
add_custom_target(release_tests)

# The tests that the full suite repeats under a sanitizer; the release suite repeats the others. AddressSanitizer gets the fuzzers
# and the random runs, and ThreadSanitizer, which also reports a use after free, gets the libraries' threads.
if(LIFERING_SANITIZE MATCHES thread)
  set(LIFERING_ALWAYS_SANITIZED asio balancer cache.loader cache.stop_with_requests cache_basics cache_callbacks cache_drivers
    cache_node cluster_facade components control_stop handoff_map http net ownership run state_map stress)
else()
  set(LIFERING_ALWAYS_SANITIZED "fuzz_[a-z_]+" handoff_machine handoff_map sim.sweep)
endif()
list(JOIN LIFERING_ALWAYS_SANITIZED "|" LIFERING_ALWAYS_SANITIZED)

# The short suite under ThreadSanitizer, which every pull request runs. Each further program adds minutes of compilation.
set(LIFERING_SHORT_THREAD_SANITIZED "cache_basics|cluster_facade|state_map")

# The programs that run in virtual time, and so can leave the CPU to the tests that have deadlines.
set(LIFERING_SIMULATORS "lifering-sim|sim_.*test|.*_machine_test|swim_random_test")

# Optimizing Catch2's macros takes longer than running them, so g++ uses -Og. A build without optimization keeps its flags, for
# the debugger.
function(lifering_optimize_less target)
  string(TOUPPER "${CMAKE_BUILD_TYPE}" build_type)
  if(CMAKE_CXX_COMPILER_ID STREQUAL GNU AND CMAKE_CXX_FLAGS_${build_type} MATCHES "-O[^0]")
    # Catch2 names the line of a failure by itself, so only a sanitizer needs tables of lines.
    target_compile_options(${target} PRIVATE -Og $<$<NOT:$<BOOL:${LIFERING_SANITIZE}>>:-g0>)
  endif()
endfunction()

# lifering_test_program(<target> SOURCES <file>... [LAYERS <layer>...] [LINKS <target>...] [OPTIMIZED])
#
# A Catch2 program. OBJECT libraries don't pass their objects on, so LAYERS names each layer that it needs, directly or
# not; a test of the whole library says LINKS lifering::lifering instead. OPTIMIZED is for one that computes a lot.
function(lifering_test_program target)
  cmake_parse_arguments(PARSE_ARGV 1 arg "OPTIMIZED" "" "SOURCES;LAYERS;LINKS")
  list(TRANSFORM arg_LAYERS PREPEND lifering_)
  add_executable(${target} ${arg_SOURCES})
  target_link_libraries(${target} PRIVATE ${arg_LAYERS} ${arg_LINKS} lifering_test_support lifering_development)
  set_target_properties(${target} PROPERTIES CXX_EXTENSIONS OFF)
  if(NOT arg_OPTIMIZED)
    lifering_optimize_less(${target})
    lifering_use_precompiled_header(${target} test)
  endif()
endfunction()

# lifering_test(<name> <argument of lifering_test_program>... [LABELS <label>...] [WAITS])
#
# The program <name>_test and its ctest entry <name>; the label is `unit` unless others are given. A program that WAITS
# gets one entry for each source file instead, <name>.<file>, so that the files wait side by side.
function(lifering_test name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "WAITS;OPTIMIZED" "" "SOURCES;LAYERS;LINKS;LABELS")
  if(NOT arg_LABELS)
    set(arg_LABELS unit)
  endif()
  list(FILTER ARGN INCLUDE REGEX "^OPTIMIZED$")
  lifering_test_program(${name}_test SOURCES ${arg_SOURCES} LAYERS ${arg_LAYERS} LINKS ${arg_LINKS} ${ARGN})
  if(NOT arg_WAITS)
    lifering_add_cases(${name} ${name}_test "" "${arg_SOURCES}" LABELS ${arg_LABELS})
    return()
  endif()
  foreach(source IN LISTS arg_SOURCES)
    cmake_path(GET source STEM file)
    string(REGEX REPLACE "_test$" "" subject ${file})
    lifering_add_cases(${name}.${subject} ${name}_test "[#${file}]" ${source} WAITS LABELS ${arg_LABELS})
  endforeach()
endfunction()

# lifering_add_cases(<name> <program> <Catch2 filter> <sources> <argument of lifering_add_test>...)
#
# The entry <name>.long for the cases of these sources that have the tag [long], and <name> for the others. Catch2
# runs hidden cases, which have the tag [.], as soon as there is any filter, so the filter has to exclude them. A
# component's simulator has all of its seeds only in a third entry, <name>.release.
function(lifering_add_cases name program filter sources)
  set(text "")
  foreach(source IN LISTS sources)
    file(READ ${source} content)
    string(APPEND text "${content}")
  endforeach()
  string(REGEX MATCHALL "TEST_CASE|SCENARIO" cases "${text}")
  string(REGEX MATCHALL "\\[long\\]" long_cases "${text}")
  list(LENGTH cases count)
  list(LENGTH long_cases long_count)
  set(run COMMAND ${program} --filenames-as-tags)
  set(some_must_run PROPERTIES FAIL_REGULAR_EXPRESSION "No tests ran" SKIP_RETURN_CODE 77)
  if(NOT count EQUAL long_count)
    lifering_add_test(${name} ${run} "${filter}~[long]~[.]" ${some_must_run} ${ARGN})
  endif()
  if(long_count GREATER 0 AND program MATCHES "^(cache|handoff|ownership)_machine_test$" AND NOT LIFERING_SANITIZE)
    lifering_add_test(${name}.long ${run} "${filter}[long]" ${some_must_run} ENVIRONMENT LIFERING_FEW_SEEDS=1 ${ARGN} LABELS long)
    lifering_add_test(${name}.release ${run} "${filter}[long]" ${some_must_run} ${ARGN} LABELS release)
  elseif(long_count GREATER 0)
    lifering_add_test(${name}.long ${run} "${filter}[long]" ${some_must_run} ${ARGN} LABELS long)
  endif()
endfunction()

# lifering_add_test(<name> COMMAND <word>... [LABELS <label>...] [WAITS] [TIMEOUT <s>] [PROPERTIES <name> <value>...])
#
# A ctest entry, which may take 600 s, 1500 s under a sanitizer, or an hour if it is a simulator. Its directory is one more label.
# The label `long` keeps it out of the short suite, and the label `release` keeps it out of the full suite. It occupies a CPU
# unless it mostly WAITS; tests/run.sh sets how many of either kind run concurrently. In a tree with sanitizers, one that waits
# counts twice, and its name and its labels say so, since one ctest run may cover several trees.
function(lifering_add_test name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "WAITS" "TIMEOUT" "COMMAND;LABELS;PROPERTIES")
  list(GET arg_COMMAND 0 programs)
  if(programs MATCHES "^(${LIFERING_SIMULATORS})$")
    list(POP_FRONT arg_COMMAND)
    list(PREPEND arg_COMMAND nice $<TARGET_FILE:${programs}>)
    set(arg_TIMEOUT 3600)
  elseif(NOT arg_TIMEOUT AND LIFERING_SANITIZE)
    set(arg_TIMEOUT 1500)
  elseif(NOT arg_TIMEOUT)
    set(arg_TIMEOUT 600)
  endif()
  set(resource processors:1)
  if(arg_WAITS AND LIFERING_SANITIZE)
    set(resource waiting:2)
  elseif(arg_WAITS)
    set(resource waiting:1)
  endif()
  cmake_path(GET CMAKE_CURRENT_SOURCE_DIR FILENAME directory)
  list(APPEND arg_LABELS ${directory})
  if("release" IN_LIST arg_LABELS)
    list(APPEND arg_LABELS long)
  elseif(LIFERING_SANITIZE AND NOT name MATCHES "^(${LIFERING_ALWAYS_SANITIZED})([.]|$)")
    list(APPEND arg_LABELS release)
  endif()
  if(LIFERING_SANITIZE MATCHES thread AND NOT name MATCHES "^(${LIFERING_SHORT_THREAD_SANITIZED})([.]|$)")
    list(APPEND arg_LABELS long)
  endif()
  set(suites all_tests)
  if("release" IN_LIST arg_LABELS)
    set(suites release_tests)
  endif()
  if(NOT "long" IN_LIST arg_LABELS)
    list(APPEND suites short_tests)
  endif()
  if(LIFERING_SANITIZE MATCHES "^(address|thread)")
    string(SUBSTRING ${LIFERING_SANITIZE} 0 1 letter)
    string(PREPEND name "${letter}san.")
    list(APPEND arg_LABELS "${letter}san")
  endif()
  list(REMOVE_DUPLICATES arg_LABELS)
  add_test(NAME ${name} COMMAND ${arg_COMMAND})
  set_tests_properties(${name} PROPERTIES
    LABELS "${arg_LABELS}" TIMEOUT ${arg_TIMEOUT} RESOURCE_GROUPS ${resource} ${arg_PROPERTIES})
  set_property(TEST ${name} APPEND PROPERTY SKIP_REGULAR_EXPRESSION "OK .skipped=")  # Python's unittest exits with 0 then.
  if("long" IN_LIST arg_LABELS)
    set_tests_properties(${name} PROPERTIES COST ${arg_TIMEOUT})  # ctest starts the costliest tests first.
  endif()

  string(REGEX MATCHALL "TARGET_[A-Z]+:[^>]+" mentioned "${arg_COMMAND}")
  list(TRANSFORM mentioned REPLACE ".*:" "")
  foreach(program IN LISTS programs mentioned)
    if(TARGET ${program})
      foreach(suite IN LISTS suites)
        add_dependencies(${suite} ${program})
      endforeach()
    endif()
  endforeach()
endfunction()

# Adds the target headers_alone, which compiles each public header by itself as C++20, without exceptions and RTTI, and with Qt's macros.
function(lifering_check_headers)
  file(GLOB_RECURSE headers CONFIGURE_DEPENDS RELATIVE ${PROJECT_SOURCE_DIR}/include ${PROJECT_SOURCE_DIR}/include/*.hpp)
  list(FILTER headers EXCLUDE REGEX "flags[.]hpp$")  # They throw, and only our own programs include them.
  list(FILTER headers EXCLUDE REGEX "/detail/")  # Only other headers include them.
  list(FILTER headers EXCLUDE REGEX "grpc")  # They require gRPC, so tests/adapters checks them.
  add_library(headers_alone OBJECT EXCLUDE_FROM_ALL)
  foreach(header IN LISTS headers)
    file(CONFIGURE OUTPUT ${header}.cpp CONTENT "#include <${header}>\n")
    target_sources(headers_alone PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/${header}.cpp)
  endforeach()
  target_include_directories(headers_alone PRIVATE ${PROJECT_SOURCE_DIR}/include)
  target_compile_options(headers_alone PRIVATE -fno-exceptions -fno-rtti -O0 -g0)
  target_compile_definitions(headers_alone PRIVATE ASIO_NO_EXCEPTIONS ASIO_NO_TYPEID slots= signals=public)
  target_link_libraries(headers_alone PRIVATE lifering::asio lifering_development)
  set_target_properties(headers_alone PROPERTIES CXX_STANDARD 20 CXX_EXTENSIONS OFF UNITY_BUILD OFF)
  add_dependencies(release_tests headers_alone)
endfunction()
