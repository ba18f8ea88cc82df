# Tests of lib/core/swim: its modules in isolation, one member in a fixture, and a few members in a test_cluster.

lifering_test(swim
  SOURCES
    admission_race_test.cpp admission_test.cpp connectivity_test.cpp precedence_test.cpp third_party_test.cpp
    forgery_test.cpp bootstrap_test.cpp identity_test.cpp
    flap_damping_test.cpp hostile_test.cpp isolation_test.cpp join_test.cpp lifeguard_test.cpp membership_test.cpp
    metadata_test.cpp name_conflict_test.cpp paper_test.cpp partition_test.cpp prober_test.cpp reconnect_test.cpp
    repair_test.cpp seedless_test.cpp stall_test.cpp tombstone_test.cpp update_test.cpp watch_test.cpp
    modules/bounds_test.cpp modules/gossip_queue_test.cpp modules/local_health_test.cpp modules/member_table_test.cpp
    modules/overload_test.cpp modules/packet_test.cpp modules/record_test.cpp modules/suspicion_test.cpp
    application/agreement_test.cpp application/broadcast_test.cpp application/user_message_test.cpp
    support/fixture.cpp support/test_cluster.cpp
  LAYERS base swim)

# Counts every operator new, so it is a separate program.
lifering_test(swim_allocation
  SOURCES allocation_test.cpp
  LAYERS base swim
  LABELS unit long)

# Runs for some seconds, so it is a separate program that the short run needn't build.
lifering_test(swim_random
  SOURCES random/random_run.cpp random/random_runs_test.cpp support/test_cluster.cpp
  LAYERS base swim
  LABELS unit long
  OPTIMIZED)
