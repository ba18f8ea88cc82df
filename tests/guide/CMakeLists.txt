# The guide: its pages show the real code and the real output. All of these tests are `long`, so the short run doesn't
# build the guide's programs.

find_program(LIFERING_PYTHON python3 HINTS /usr/bin)
if(NOT LIFERING_PYTHON OR NOT LIFERING_BUILD_EXAMPLES)
  message(STATUS "Tests of the guide left out: they need Python and LIFERING_BUILD_EXAMPLES")
  return()
endif()

set(python ${LIFERING_PYTHON} -B)
set(pages ${python} ${CMAKE_CURRENT_SOURCE_DIR}/pages.py)

lifering_add_test(guide.pages_show_the_real_code COMMAND ${pages} check LABELS long)

get_property(programs GLOBAL PROPERTY LIFERING_GUIDE_PROGRAMS)
foreach(program IN LISTS programs)
  lifering_add_test(guide.${program} COMMAND ${pages} run $<TARGET_FILE:${program}> LABELS long WAITS)
endforeach()
