# The control address: its server in this process, and `lifering`, the agent and the page as processes.

if(NOT LIFERING_CONTROL OR NOT TARGET lifering_agents OR NOT TARGET lifering-cli)
  message(STATUS "Skipping the control API tests: requires lifering::control, the programs and tests/programs")
  return()
endif()

lifering_test(control_access
  SOURCES access_test.cpp environment_test.cpp health_response_test.cpp recorded_secrets_test.cpp socket_owner_test.cpp
  LAYERS base control LINKS lifering::testing)
lifering_test(control
  SOURCES operations_test.cpp cli_test.cpp diagnosis_test.cpp evaluate_health_test.cpp routes_test.cpp server_test.cpp service_test.cpp
  LAYERS base control
  LINKS lifering::testing lifering_agents
  LABELS process long
  WAITS)
lifering_test(control_stop SOURCES shutdown_test.cpp LAYERS base LINKS lifering::control WAITS)

if(TARGET lifering::ownership)
  lifering_test(control_holders SOURCES holders_test.cpp
    LINKS lifering::testing lifering::control lifering::ownership lifering_agents
    LABELS process long
    WAITS)
  add_dependencies(control_holders_test lifering-cli)
  target_compile_definitions(control_holders_test PRIVATE LIFERING_CLI="$<TARGET_FILE:lifering-cli>")
endif()

# The broad cases of lib/components/control for the short run, which cost next to nothing to compile.
set(health_report_test python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/health_report_test.py $<TARGET_FILE:lifering-agent>)
lifering_add_test(control.health COMMAND ${health_report_test} Health LABELS process WAITS)
lifering_add_test(control.quorum_and_encryption COMMAND ${health_report_test} Quorum Encryption LABELS process WAITS)
lifering_add_test(control.all_routes COMMAND ${health_report_test} Routes LABELS process WAITS)
lifering_add_test(control.why COMMAND ${health_report_test} Why LABELS process long WAITS)
lifering_add_test(control.commands COMMAND ${health_report_test} $<TARGET_FILE:lifering-cli> Commands LABELS process long WAITS)
lifering_add_test(control.agent_server COMMAND ${health_report_test} Server Keys LABELS process long WAITS)

set(commands_test python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/commands_test.py $<TARGET_FILE:lifering-cli>)
lifering_add_test(control.scripted_commands COMMAND ${commands_test} Changes Views Errors LABELS cli process long WAITS)
lifering_add_test(control.scripted_rolling COMMAND ${commands_test} Rolling LABELS cli process long WAITS)
lifering_add_test(control.scripted_timeouts COMMAND ${commands_test} Timeouts LABELS cli process long WAITS)

if(TARGET lifering::client AND NOT LIFERING_SANITIZE)
  lifering_program(table_reader SOURCES table_reader.cpp LINKS lifering::client)
  lifering_add_test(control.remote
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/remote_test.py
      $<TARGET_FILE:lifering-cli> $<TARGET_FILE:lifering-agent> $<TARGET_FILE:table_reader>
    LABELS cli process long WAITS PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: ")
endif()

# The files of examples/deploy.
if(NOT LIFERING_SANITIZE)
  set(files ${PROJECT_SOURCE_DIR}/examples/deploy)
  lifering_add_test(control.runbook
    COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/runbook.sh ${PROJECT_SOURCE_DIR}/examples/guide/runbook.md ${PROJECT_SOURCE_DIR}/lib)
  find_program(LIFERING_PROMTOOL promtool)
  if(LIFERING_PROMTOOL)
    lifering_add_test(control.alerts COMMAND ${LIFERING_PROMTOOL} test rules ${files}/alerts_test.yml LABELS long)
  endif()
endif()
add_dependencies(control_test lifering-cli)
target_compile_definitions(control_test PRIVATE LIFERING_CLI="$<TARGET_FILE:lifering-cli>")
if(TARGET ring_from_consul)
  add_dependencies(control_test ring_from_consul)
  target_compile_definitions(control_test PRIVATE LIFERING_RING_FROM_CONSUL="$<TARGET_FILE:ring_from_consul>")
endif()

if(NOT LIFERING_SANITIZE)
  lifering_add_test(control.page
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/page_test.py chromium $<TARGET_FILE:lifering-agent>
    LABELS process long
    PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: ")
  # Debian's python3-websocket is installed for /usr/bin/python3.
  find_program(LIFERING_PYTHON python3 HINTS /usr/bin)
  lifering_add_test(control.page_in_firefox
    COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/page_test.py firefox $<TARGET_FILE:lifering-agent>
    LABELS process release
    PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: ")
endif()
