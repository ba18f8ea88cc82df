lifering_program(lifering-agent
  SOURCES arguments.cpp commands.cpp console.cpp json.cpp keys.cpp main.cpp output.cpp placement_warnings.cpp service.cpp
  LINKS $<TARGET_NAME_IF_EXISTS:lifering::compat> $<TARGET_NAME_IF_EXISTS:lifering::control>)
lifering_install_program(lifering-agent)
