# state_map::erase_on_owner(). The rest of the state map is a template in the public headers.

lifering_messages(messages state_map erasure)
lifering_layer(state_map
  SOURCES eraser.cpp erasure_queue.cpp ${messages}
  USES base cluster
  LINKS lifering::protobuf Threads::Threads)
target_compile_options(lifering_state_map PRIVATE ${LIFERING_COLD})
