lifering_program(lifering-agent
  SOURCES arguments.cpp commands.cpp console.cpp main.cpp output.cpp
  LINKS lifering_programs_common)
# The agent's own code is not time-critical, and nlohmann-json takes long to compile at higher optimisation levels.
target_compile_options(lifering-agent PRIVATE ${LIFERING_COLD})
lifering_install_program(lifering-agent)
