# handoff_map: its protocol in a simulator, the public class on an in-memory network, and the example's processes.

lifering_test(handoff_map SOURCES backup_test.cpp map_test.cpp notices_test.cpp LINKS lifering::testing lifering::lifering WAITS)

if(NOT LIFERING_SANITIZE MATCHES thread)
  lifering_test(handoff_machine
    SOURCES keeper_test.cpp legacy_test.cpp machine_test.cpp merge_test.cpp random_runs_test.cpp simulator.cpp
    LAYERS base ring handoff_machine
    OPTIMIZED)
endif()

find_program(LIFERING_PYTHON python3 HINTS /usr/bin)
if(NOT LIFERING_PYTHON OR LIFERING_SANITIZE)
  return()
endif()

lifering_add_test(handoff_machine.rules
  COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/rules_test.py ${PROJECT_BINARY_DIR}
  LABELS release TIMEOUT 3600 PROPERTIES SKIP_RETURN_CODE 77)
add_dependencies(release_tests lifering)

if(TARGET rate_limiter AND TARGET lifering-cli)
  foreach(case IN ITEMS rolling_restart crash pause blocked_tcp lossy_drain changed_window status sessions)
    lifering_add_test(rate_limiter.${case}
      COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/rate_limiter_test.py $<TARGET_FILE:rate_limiter> ${case}
      LABELS process long WAITS PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: ")
  endforeach()
  add_dependencies(all_tests rate_limiter sessions lifering-cli lifering-agent)
endif()
