# The HTTP router: its rules as tables, its public class, and whole clusters of real processes.

lifering_test(http_rules SOURCES rules_test.cpp worker_queue_test.cpp LAYERS base)

if(LIFERING_HTTP)
  lifering_test(http_parser SOURCES event_loop_test.cpp parser_test.cpp LINKS lifering::http lifering_usage)
endif()

if(NOT LIFERING_HTTP OR NOT LIFERING_CONTROL OR NOT lifering_httplib_FOUND)
  message(STATUS "Skipping the tests of the HTTP router: requires lifering::http, lifering::control and cpp-httplib")
  return()
endif()

lifering_test(http SOURCES handler_test.cpp router_test.cpp LINKS lifering::http PkgConfig::lifering_httplib LABELS long WAITS)

lifering_program(http_member SOURCES member.cpp LINKS lifering::http lifering::control lifering::microhttpd PkgConfig::lifering_httplib)
foreach(subject protocol encryption retries capacity health moves operations ports transfers)
  lifering_add_test(http.${subject}
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/${subject}_test.py $<TARGET_FILE:http_member>
    LABELS process long WAITS TIMEOUT 900
    PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: " ENVIRONMENT SANITIZERS=${LIFERING_SANITIZE})
endforeach()
