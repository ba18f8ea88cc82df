lifering_program(lifering-cache
  SOURCES arguments.cpp binary_protocol.cpp command.cpp items.cpp main.cpp meta_commands.cpp server.cpp
    session.cpp text_protocol.cpp worker.cpp
  LINKS lifering::shards lifering_programs_common)
lifering_install_program(lifering-cache)
