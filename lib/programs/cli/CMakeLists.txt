lifering_program(lifering-cli
  SOURCES
    changes.cpp
    client.cpp
    main.cpp
    rolling.cpp
    status.cpp
    text.cpp
    views.cpp
  LINKS lifering_ring_tool lifering_programs_common PkgConfig::lifering_httplib)
set_target_properties(lifering-cli PROPERTIES OUTPUT_NAME lifering)
lifering_install_program(lifering-cli)
