# The linters, which check only the files that were added after the first release.

set(may_be_skipped LABELS long PROPERTIES SKIP_RETURN_CODE 77)
lifering_add_test(lint.new_code TIMEOUT 2400
  COMMAND nice bash ${CMAKE_CURRENT_SOURCE_DIR}/new_code.sh ${CMAKE_CURRENT_BINARY_DIR}/database ${may_be_skipped})
lifering_add_test(lint.checks_can_fail COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/planted_faults_test.sh ${may_be_skipped})
