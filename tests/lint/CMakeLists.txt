# The linters, which check only the files that were added after the first release.

set(may_be_skipped LABELS long PROPERTIES SKIP_RETURN_CODE 77)
# Under `nice`, it may last as long as all other tests together.
lifering_add_test(lint.new_code TIMEOUT 5400
  COMMAND nice bash ${CMAKE_CURRENT_SOURCE_DIR}/new_code.sh ${CMAKE_CURRENT_BINARY_DIR}/database ${may_be_skipped})
lifering_add_test(lint.checks_can_fail COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/planted_faults_test.sh ${may_be_skipped})
