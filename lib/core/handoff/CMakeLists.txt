# The protocol that moves the objects of a handoff_map. Its table is a template in the public headers.

lifering_messages(messages handoff handoff legacy)
lifering_layer(handoff_machine
  SOURCES
    machine.cpp legacy/receiver.cpp legacy/sender.cpp
    peers/audit.cpp peers/codec.cpp peers/intake.cpp peers/links.cpp peers/mirror.cpp peers/mover.cpp peers/survey.cpp
    state/context.cpp state/copy.cpp state/history.cpp state/holdings.cpp state/roster.cpp ${messages}
  USES base ring
  LINKS lifering::protobuf)
target_include_directories(lifering_handoff_machine SYSTEM INTERFACE ${CMAKE_CURRENT_BINARY_DIR}/generated)
lifering_layer(handoff
  SOURCES driver/channels.cpp driver/driver.cpp driver/options.cpp driver/reporter.cpp
  USES base wire net cluster handoff_machine
  LINKS Threads::Threads)
