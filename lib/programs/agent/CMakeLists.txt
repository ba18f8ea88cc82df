lifering_program(lifering-agent
  SOURCES arguments.cpp commands.cpp console.cpp json.cpp keys.cpp main.cpp output.cpp
  LINKS lifering_programs_common)
# Nothing here is on the path of a lookup, and nlohmann-json is slow to optimise further.
target_compile_options(lifering-agent PRIVATE $<$<CONFIG:Release>:-O1> ${LIFERING_QUICK_TO_COMPILE})
lifering_install_program(lifering-agent)
