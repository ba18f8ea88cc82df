# The facade: turns the protocol's effects into rings and events for the application's threads.

lifering_layer(cluster
  SOURCES
    cluster.cpp engine.cpp engine_commands.cpp engine_effects.cpp loop_thread.cpp metrics.cpp options.cpp
    peers_file.cpp queries.cpp status_log.cpp validation.cpp
    events/dispatcher.cpp events/event_queue.cpp events/publisher.cpp events/roster.cpp
  USES base swim ring wire net
  LINKS lifering::asio Threads::Threads)
