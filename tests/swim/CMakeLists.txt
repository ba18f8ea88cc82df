# Tests of lib/swim: its parts by themselves, one machine in a fixture, and a handful in a test_cluster.

lifering_test(swim
  SOURCES
    admission_story_test.cpp admission_test.cpp agreement_test.cpp bounds_test.cpp broadcast_test.cpp
    evidence_test.cpp fixture.cpp gossip_queue_test.cpp hearsay_test.cpp hold_down_test.cpp hostile_test.cpp
    isolation_test.cpp join_test.cpp lifeguard_test.cpp local_health_test.cpp member_table_test.cpp
    membership_test.cpp metadata_test.cpp name_conflict_test.cpp packet_test.cpp paper_test.cpp partition_test.cpp
    prober_test.cpp reconnect_test.cpp record_test.cpp rejoin_test.cpp stall_test.cpp connectivity_test.cpp
    suspicion_test.cpp test_cluster.cpp tombstone_test.cpp update_test.cpp user_message_test.cpp
  LAYERS base swim)

# Counts every operator new, so it is a program of its own.
lifering_test(swim_allocation
  SOURCES allocation_counter.cpp allocation_test.cpp
  LAYERS base swim)
