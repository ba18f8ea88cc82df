# The public interface on loopback sockets, and lifering-agent and the examples as separate processes.

set(all_floors base swim ring wire net cluster)

if(LIFERING_COMPAT)
  set(compat foreign_placement_test.cpp)
  list(APPEND all_floors compat)
endif()
lifering_test(cluster_parts
  SOURCES
    dispatcher_test.cpp event_queue_test.cpp health_test.cpp metrics_test.cpp options_test.cpp peers_file_test.cpp publisher_test.cpp
    roster_test.cpp
    ${compat}
  FLOORS ${all_floors})
# These give names of their own to what the others name too, and are compiled apart.
set_source_files_properties(foreign_placement_test.cpp publisher_test.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

lifering_test(cluster_facade
  SOURCES async_test.cpp callback_test.cpp cluster_test.cpp fork_test.cpp message_test.cpp role_test.cpp sentences_test.cpp
    thread_test.cpp
  LINKS lifering::lifering
  WAITS)

# lifering-agent as separate processes: what these tests and those in tests/hosts share.
if(TARGET lifering-agent)
  add_library(lifering_agents STATIC agent.cpp json.cpp process.cpp)
  target_include_directories(lifering_agents PUBLIC ${PROJECT_SOURCE_DIR}/tests)
  target_compile_features(lifering_agents PUBLIC cxx_std_20)
  target_compile_definitions(lifering_agents PUBLIC LIFERING_AGENT="$<TARGET_FILE:lifering-agent>")
  target_link_libraries(lifering_agents PRIVATE lifering_development)
  set_target_properties(lifering_agents PROPERTIES CXX_EXTENSIONS OFF)
  add_dependencies(lifering_agents lifering-agent)
  add_library(lifering_stories STATIC stories.cpp)
  target_link_libraries(lifering_stories PUBLIC lifering_agents lifering_test_support PRIVATE lifering_development)
  set_target_properties(lifering_stories PROPERTIES CXX_EXTENSIONS OFF)
endif()

# Processes: the programs must be there before the tests, and say where they are.
function(process_test name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "SOURCES;PROGRAMS;LABELS")
  foreach(program IN ITEMS lifering-agent LISTS arg_PROGRAMS)
    if(NOT TARGET ${program})
      message(STATUS "Test ${name} left out: no program ${program}")
      return()
    endif()
  endforeach()
  lifering_test(${name} SOURCES ${arg_SOURCES} LINKS lifering_stories LABELS process ${arg_LABELS} WAITS)
  foreach(program IN LISTS arg_PROGRAMS)
    add_dependencies(${name}_test ${program})
    string(TOUPPER ${program} macro)
    string(REPLACE "-" "_" macro ${macro})
    target_compile_definitions(${name}_test PRIVATE ${macro}="$<TARGET_FILE:${program}>")
  endforeach()
endfunction()

# Of the test that was added last, if there is that program.
function(set_process_test_properties name)
  if(TARGET ${name}_test)
    get_property(names DIRECTORY PROPERTY TESTS)
    list(GET names -1 last)
    set_tests_properties(${last} PROPERTIES ${ARGN})
  endif()
endfunction()

lifering_test(cluster_addresses
  SOURCES addresses_test.cpp
  LINKS lifering::lifering)

lifering_test(cluster_transport
  SOURCES memory_network.cpp replay_test.cpp transport_test.cpp weather_test.cpp
  LINKS lifering::lifering
  WAITS)

# Has a bound in time: runs by itself, and not under a sanitizer.
if(NOT LIFERING_SANITIZE)
  lifering_test(cluster_many
    SOURCES many_test.cpp
    LINKS lifering::lifering
    LABELS unit long)
  set_tests_properties(cluster_many PROPERTIES RUN_SERIAL ON)
endif()

process_test(agent SOURCES agent_test.cpp)
if(LIFERING_COMPAT AND TARGET agent_test)
  target_compile_definitions(agent_test PRIVATE LIFERING_COMPAT)
endif()
process_test(restart SOURCES restart_test.cpp)
if(LIFERING_SANITIZE)
  # So many processes leave no time to those of another test, which would fail each other.
  set_process_test_properties(restart PROCESSORS 6)
endif()
process_test(pause SOURCES pause_test.cpp)
process_test(seal SOURCES seal_test.cpp)
process_test(conversation SOURCES conversation_test.cpp)
process_test(examples SOURCES examples_test.cpp PROGRAMS hello_cluster shard_cache tenant_router)

# A clock that the tests set, where it is installed: a line that begins with SKIPPED says where not. Under a sanitizer no
# other library can be loaded before its own.
if(NOT LIFERING_SANITIZE)
  find_file(FAKETIME_LIBRARY libfaketimeMT.so.1 PATHS /usr/lib/${CMAKE_LIBRARY_ARCHITECTURE} /usr/lib PATH_SUFFIXES faketime)
  mark_as_advanced(FAKETIME_LIBRARY)
  process_test(clock SOURCES clock_test.cpp LABELS long)
  set_process_test_properties(clock SKIP_REGULAR_EXPRESSION "SKIPPED: ")
  if(TARGET clock_test)
    target_compile_definitions(clock_test PRIVATE FAKETIME_LIBRARY="${FAKETIME_LIBRARY}")
  endif()
endif()

# The proxies themselves, in the same way.
foreach(proxy nginx haproxy)
  process_test(${proxy} SOURCES proxy.cpp ${proxy}_test.cpp PROGRAMS proxy_upstreams LABELS long)
  set_process_test_properties(${proxy} SKIP_REGULAR_EXPRESSION "SKIPPED: ")
endforeach()

# No test, but the measurement behind the README's figures: builds with the tests, runs by hand.
if(TARGET lifering_agents)
  lifering_program(measure_agents SOURCES measure_agents.cpp LINKS lifering_agents)
  lifering_program(lifering-soak SOURCES resources.cpp soak.cpp LINKS lifering_agents)
endif()
