lifering_program(lifering-agent SOURCES arguments.cpp commands.cpp json.cpp keys.cpp main.cpp output.cpp
  placement_warnings.cpp
  LINKS $<TARGET_NAME_IF_EXISTS:lifering::compat>)
