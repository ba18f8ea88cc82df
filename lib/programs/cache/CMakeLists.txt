lifering_program(lifering-cache-server
  SOURCES arguments.cpp binary_protocol.cpp command.cpp connection.cpp items.cpp main.cpp meta_commands.cpp
    server.cpp text_protocol.cpp worker.cpp
  LINKS lifering_cache_internals lifering_programs_common)
set_target_properties(lifering-cache-server PROPERTIES OUTPUT_NAME lifering-cache)
lifering_install_program(lifering-cache-server)
