# A random operator on real processes. tests/README.md says how to run a night of seeds.

find_program(LIFERING_PYTHON python3 HINTS /usr/bin)
if(NOT LIFERING_PYTHON OR NOT TARGET lifering::postgres OR NOT TARGET lifering-cli OR NOT LIFERING_CONTROL
    OR NOT LIFERING_CACHE OR LIFERING_SANITIZE)
  message(STATUS "Skipping the chaos tests: requires Python, libpq and all of lifering, without sanitizers")
  return()
endif()

find_package(PostgreSQL REQUIRED)
lifering_program(chaos_service SOURCES service.cpp
  LINKS lifering::balancer lifering::control lifering::postgres lifering::cache PostgreSQL::PostgreSQL)
# Both directories have a database.hpp, and the service uses the first.
target_include_directories(chaos_service PRIVATE
  ${PROJECT_SOURCE_DIR}/examples/services/tenant_service ${PROJECT_SOURCE_DIR}/examples/services/shop)
add_dependencies(chaos_service lifering-cli)

lifering_add_test(chaos.checks_can_fail
  COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/checks_test.py LABELS long)

foreach(list planned faults unconditional)
  lifering_add_test(chaos.${list}
    COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/chaos.py $<TARGET_FILE_DIR:chaos_service> --lenient
      --steps ${CMAKE_CURRENT_SOURCE_DIR}/${list}.steps
    LABELS process long WAITS TIMEOUT 1200 PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: ")
endforeach()
set_tests_properties(chaos.unconditional PROPERTIES PASS_REGULAR_EXPRESSION "VIOLATION: an acknowledged deposit was lost")
