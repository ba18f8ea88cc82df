# The commands that concern the whole cluster, and the files of examples/operations.

if(TARGET lifering::control)
  lifering_test(operations SOURCES routes_test.cpp LINKS lifering::control WAITS)
endif()

if(LIFERING_SANITIZE)
  return()
endif()
set(files ${PROJECT_SOURCE_DIR}/examples/operations)
lifering_add_test(operations.runbook
  COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/runbook.sh ${files}/README.md ${PROJECT_SOURCE_DIR}/lib)
find_program(LIFERING_PROMTOOL promtool)
if(LIFERING_PROMTOOL)
  lifering_add_test(operations.alerts COMMAND ${LIFERING_PROMTOOL} test rules ${files}/alerts_test.yml)
endif()
