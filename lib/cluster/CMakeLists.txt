# The facade: turns the protocol's effects into rings and events for the application's threads.

lifering_floor(cluster
  SOURCES
    cluster.cpp dispatcher.cpp engine.cpp engine_commands.cpp engine_effects.cpp event_queue.cpp loop_thread.cpp
    metrics.cpp options.cpp peers_file.cpp publisher.cpp queries.cpp roster.cpp status_log.cpp validation.cpp
  USES base swim ring wire net
  LINKS lifering::asio Threads::Threads)
