# The target `docs`: one static site of the guide and the public headers, in <build>/docs/html.

find_program(LIFERING_PYTHON python3 HINTS /usr/bin)
find_program(LIFERING_DOXYGEN doxygen)
find_file(LIFERING_STYLESHEET doxygen-awesome.css PATHS /usr/share /usr/local/share PATH_SUFFIXES doxygen-awesome-css)
mark_as_advanced(LIFERING_PYTHON LIFERING_DOXYGEN LIFERING_STYLESHEET)

if(LIFERING_PYTHON AND LIFERING_DOXYGEN AND LIFERING_STYLESHEET)
  add_custom_target(docs VERBATIM
    COMMAND ${LIFERING_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/make_site.py
      ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR}/docs ${PROJECT_VERSION} ${LIFERING_STYLESHEET})
else()
  add_custom_target(docs VERBATIM
    COMMAND ${CMAKE_COMMAND} -E echo "Install the packages python3, doxygen and doxygen-awesome-css, and configure again."
    COMMAND ${CMAKE_COMMAND} -E false)
endif()
