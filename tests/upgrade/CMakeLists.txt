# The two promises to users, against the releases themselves: their programs keep working, and so does what they have stored.

if(NOT TARGET route_http OR NOT TARGET lifering-cache-server OR NOT TARGET lifering::ownership OR NOT TARGET lifering-cli)
  message(STATUS "Skipping the upgrade tests: requires all of lifering")
  return()
endif()

set(here ${CMAKE_CURRENT_SOURCE_DIR})
set(scratch ${CMAKE_CURRENT_BINARY_DIR})
set(build_tree nice bash ${here}/build_tree.sh)
set(first_release 62fec6ee)
set(previous_release afc3d747)
set(may_be_skipped LABELS release PROPERTIES SKIP_REGULAR_EXPRESSION "SKIPPED: ")

lifering_program(upgrade_member SOURCES member.cpp
  LINKS lifering::cache lifering::control lifering::http lifering::ownership PkgConfig::lifering_httplib)
target_include_directories(upgrade_member PRIVATE ${PROJECT_SOURCE_DIR}/examples/services)
add_dependencies(release_tests upgrade_member)

lifering_add_test(upgrade.old_examples_work_with_this_library TIMEOUT 3600
  COMMAND ${build_tree} ${previous_release} examples ${scratch}/examples ${may_be_skipped})
foreach(release IN ITEMS first_release previous_release)
  lifering_add_test(upgrade.build_${release} TIMEOUT 3600
    COMMAND ${build_tree} ${${release}} release ${scratch}/${release} ${may_be_skipped} FIXTURES_SETUP ${release})
  lifering_add_test(upgrade.roll_from_${release}_and_back WAITS TIMEOUT 1200
    COMMAND python3 -B ${here}/rolling_test.py ${scratch}/${release}/build/dev/bin $<TARGET_FILE_DIR:upgrade_member>
    ${may_be_skipped} FIXTURES_REQUIRED ${release})
endforeach()
