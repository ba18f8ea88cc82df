# Agents on several hosts, which are network namespaces of this machine: needs root, iproute2 and nftables.

if(NOT TARGET lifering-agent OR NOT CMAKE_SYSTEM_NAME STREQUAL Linux)
  message(STATUS "Skipping the multi-host tests: requires lifering-agent and Linux")
  return()
endif()

lifering_test_program(hosts_test
  SOURCES address_test.cpp admission_test.cpp cut_test.cpp firewall_test.cpp loss_test.cpp network.cpp nowhere_test.cpp own_address_test.cpp
  LINKS lifering_event_checks)

if(TARGET lifering-cli)
  find_program(LIFERING_PROMTOOL promtool)
  target_sources(hosts_test PRIVATE operations_test.cpp)
  target_compile_definitions(hosts_test PRIVATE LIFERING_CLI="$<TARGET_FILE:lifering-cli>"
    LIFERING_PROMTOOL="${LIFERING_PROMTOOL}" LIFERING_ALERTS="${PROJECT_SOURCE_DIR}/examples/deploy/alerts.yml")
  add_dependencies(hosts_test lifering-cli)
endif()

# The cases wait nearly all of their time, so they run concurrently as one test. Together they need the whole machine.
lifering_add_test(hosts
  COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/side_by_side.sh $<TARGET_FILE:hosts_test>
  LABELS process long
  PROPERTIES RUN_SERIAL ON SKIP_RETURN_CODE 77)

if(TARGET lifering-cli AND LIFERING_PYTHON)
  foreach(case IN ITEMS expired_firewall_state_is_not_reported_as_blocked stopped_sidecar_causes_no_false_failures)
    lifering_add_test(hosts.${case}
      COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/middleboxes_test.py
        $<TARGET_FILE:lifering-agent> $<TARGET_FILE:lifering-cli> ${case}
      LABELS process long WAITS PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: ")
  endforeach()
  foreach(case IN ITEMS udp.crash_is_seen_by_its_watcher tcp.crash_is_seen_by_its_watcher udp.leave_is_no_exit
                        udp.reset_and_rejection_are_no_exit udp.restarting_sidecar_is_no_exit
                        tcp.restarting_sidecar_is_no_exit udp.rolling_restart_survives_kills)
    string(REPLACE "." ";" words ${case})
    lifering_add_test(hosts.${case}
      COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/crash_test.py
        $<TARGET_FILE:lifering-agent> $<TARGET_FILE:lifering-cli> ${words}
      LABELS process long WAITS PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: ")
  endforeach()
endif()

# Floods on loopback, one after the other: each needs all CPUs.
add_executable(flooder connections.cpp flood.cpp flooder.cpp pace.cpp)
target_include_directories(flooder PRIVATE ${LIFERING_TEST_ROOTS})
target_link_libraries(flooder PRIVATE lifering_base lifering_ring lifering_swim lifering_wire lifering_development)
set_target_properties(flooder PROPERTIES CXX_EXTENSIONS OFF)

lifering_test_program(flood_test
  SOURCES ${PROJECT_SOURCE_DIR}/tests/support/inspection/resources.cpp flood_test.cpp network.cpp
  LINKS lifering_event_checks)
lifering_add_test(flood COMMAND flood_test ~[raw] LABELS process long PROPERTIES RUN_SERIAL ON)
lifering_add_test(flood.raw COMMAND flood_test [raw] LABELS process long
  PROPERTIES RUN_SERIAL ON SKIP_REGULAR_EXPRESSION "SKIPPED: ")
foreach(test IN ITEMS flood_test hosts_test)
  target_compile_definitions(${test} PRIVATE LIFERING_FLOODER="$<TARGET_FILE:flooder>")
  add_dependencies(${test} flooder)
endforeach()

if(TARGET lifering-cache-server AND TARGET lifering-cli AND LIFERING_CONTROL)
  foreach(class Closed Minority)
    string(TOLOWER ${class} subject)
    lifering_add_test(hosts.defaults.${subject}
      COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/defaults_test.py $<TARGET_FILE_DIR:lifering-cache-server> ${class}
      LABELS process long WAITS PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: ")
  endforeach()
  add_dependencies(all_tests lifering-agent lifering-cache-server lifering-cli)
endif()
