# The protocol that moves the objects of a handoff_map. Its table is a template in the public headers.

lifering_messages(messages handoff handoff)
lifering_layer(handoff_machine
  SOURCES holdings.cpp machine.cpp receiver.cpp sender.cpp sides.cpp survey.cpp ${messages}
  USES base ring
  LINKS lifering::protobuf)
target_include_directories(lifering_handoff_machine SYSTEM INTERFACE ${CMAKE_CURRENT_BINARY_DIR}/generated)
lifering_layer(handoff SOURCES driver.cpp options.cpp USES base cluster handoff_machine LINKS Threads::Threads)
