# Tests of lib/swim: its parts by themselves, one machine in a fixture, and a handful in a test_cluster.

lifering_test(swim
  SOURCES
    admission_story_test.cpp admission_test.cpp connectivity_test.cpp evidence_test.cpp hearsay_test.cpp
    forgery_test.cpp founding_test.cpp identity_test.cpp
    hold_down_test.cpp hostile_test.cpp isolation_test.cpp join_test.cpp lifeguard_test.cpp membership_test.cpp
    metadata_test.cpp name_conflict_test.cpp paper_test.cpp partition_test.cpp prober_test.cpp reconnect_test.cpp
    repair_test.cpp stall_test.cpp tombstone_test.cpp update_test.cpp
    parts/bounds_test.cpp parts/gossip_queue_test.cpp parts/local_health_test.cpp parts/member_table_test.cpp
    parts/overload_test.cpp parts/packet_test.cpp parts/record_test.cpp parts/suspicion_test.cpp
    services/agreement_test.cpp services/broadcast_test.cpp services/user_message_test.cpp
    support/fixture.cpp support/test_cluster.cpp
  LAYERS base swim)

# Counts every operator new, so it is a program of its own.
lifering_test(swim_allocation
  SOURCES allocation_test.cpp
  LAYERS base swim
  LABELS unit long)
