# The library within one process: the parts of lib/cluster, and the public interface on loopback and in memory.

set(all_layers base swim ring wire net life cluster)

if(LIFERING_COMPAT)
  set(compat parts/foreign_placement_test.cpp)
  list(APPEND all_layers compat)
endif()
lifering_test(cluster_parts
  SOURCES
    parts/dispatcher_test.cpp parts/event_queue_test.cpp parts/health_test.cpp parts/metrics_test.cpp
    parts/log_queue_test.cpp parts/frozen_test.cpp
    parts/options_test.cpp parts/peers_file_test.cpp parts/publisher_test.cpp parts/present_members_test.cpp
    parts/life_cycle_test.cpp parts/status_log_test.cpp parts/warm_up_test.cpp
    ${compat}
  LAYERS ${all_layers}
  LABELS unit long)

lifering_test(cluster_facade
  SOURCES callback_test.cpp cluster_test.cpp fork_test.cpp message_test.cpp role_test.cpp error_message_test.cpp
    handover_test.cpp query_test.cpp connectivity_test.cpp thread_test.cpp first_use_test.cpp testing_test.cpp
    addresses_test.cpp memory_network.cpp replay_test.cpp transport_test.cpp faulty_network_test.cpp
    extension_test.cpp life_test.cpp readiness_test.cpp routing_test.cpp upgrade_test.cpp
  LINKS lifering::lifering lifering_usage
  WAITS)

# A program of its own, so that the short run needn't compile it.
lifering_test(cluster_details
  SOURCES engine_test.cpp
  LINKS lifering::lifering lifering_usage
  LABELS unit long
  WAITS)

# Has a bound in time: runs by itself, and not under a sanitizer.
if(NOT LIFERING_SANITIZE)
  lifering_test(cluster_many
    SOURCES many_test.cpp
    LINKS lifering::lifering lifering_usage
    LABELS unit long)
  set_tests_properties(cluster_many PROPERTIES RUN_SERIAL ON)
endif()
