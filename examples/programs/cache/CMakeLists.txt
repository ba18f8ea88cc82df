lifering_program(lifering-cache
  SOURCES arguments.cpp command.cpp items.cpp main.cpp server.cpp session.cpp
  LINKS lifering::shards $<TARGET_NAME_IF_EXISTS:lifering::control>)
lifering_install_program(lifering-cache)
