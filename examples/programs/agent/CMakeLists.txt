lifering_program(lifering-agent
  SOURCES arguments.cpp commands.cpp console.cpp json.cpp keys.cpp main.cpp output.cpp placement_warnings.cpp service.cpp
  LINKS lifering_programs_common)
lifering_install_program(lifering-agent)
