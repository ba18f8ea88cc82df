# The class lifering::cluster: turns the protocol's effects into rings and events for the application's threads.

# The lifecycle is a separate layer, because the simulator links it without the sockets and threads.
lifering_layer(lifecycle
  SOURCES lifecycle/lifecycle.cpp lifecycle/own_role.cpp lifecycle/owned_keys.cpp lifecycle/present_members.cpp
  USES base swim ring)

lifering_messages(messages cluster condition)
lifering_layer(cluster
  SOURCES
    api/cluster.cpp api/forwarding_proof.cpp api/health_check.cpp api/host.cpp api/member_diagnostics.cpp api/messenger.cpp
    api/monitor.cpp api/operator_commands.cpp api/routing.cpp api/run.cpp api/segments.cpp driver.cpp
    components.cpp log_queue.cpp loop_thread.cpp network_options.cpp options.cpp pending_calls.cpp query_router.cpp
    run_state.cpp signals.cpp
    to_string.cpp validation.cpp files/own_file.cpp files/peers_file.cpp
    monitor/condition.cpp monitor/metrics.cpp monitor/observations.cpp monitor/routed_calls.cpp monitor/status_log.cpp
    monitor/spelling_check.cpp routing/own_claims.cpp routing/pins.cpp routing/pins_file.cpp
    events/dispatcher.cpp events/event_queue.cpp events/service_rings.cpp events/published_ring.cpp
    events/publisher.cpp
    ${messages}
  USES base swim ring wire net lifecycle
  LINKS lifering::protobuf Threads::Threads)

# The lookups are the only hot code here.
target_compile_options(lifering_cluster PRIVATE $<$<CONFIG:Release>:-O1>)
set_source_files_properties(events/published_ring.cpp PROPERTIES COMPILE_OPTIONS $<$<CONFIG:Release>:-O3>)
