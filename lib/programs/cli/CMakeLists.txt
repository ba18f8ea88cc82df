file(READ help.txt help)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS help.txt)
configure_file(help.hpp.in help.hpp @ONLY)

lifering_program(lifering-cli
  SOURCES
    changes.cpp
    client.cpp
    main.cpp
    rolling.cpp
    status.cpp
    text.cpp
    views.cpp
  LINKS lifering_ring_tool lifering_programs_common CURL::libcurl)
target_include_directories(lifering-cli PRIVATE ${CMAKE_CURRENT_BINARY_DIR} ${LIFERING_INCLUDE_ROOTS})
if(BUILD_SHARED_LIBS)
  target_sources(lifering-cli PRIVATE $<TARGET_OBJECTS:lifering_base_helpers>)
endif()
lifering_link_lookups(cli)
set_target_properties(lifering-cli PROPERTIES OUTPUT_NAME lifering)
lifering_install_program(lifering-cli)
