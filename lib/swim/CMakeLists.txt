lifering_layer(swim
  SOURCES
    protocol.cpp
    membership/admission.cpp membership/anti_entropy.cpp membership/bootstrapper.cpp
    membership/disseminator.cpp membership/failure_detector.cpp membership/flap_damping.cpp
    membership/joiner.cpp membership/leaver.cpp membership/local_member.cpp
    membership/membership.cpp membership/prober.cpp membership/reconnector.cpp
    membership/seed_list.cpp membership/stream_handler.cpp membership/udp_fallback.cpp
    application/agreement_tracker.cpp application/broadcaster.cpp application/inspector.cpp application/querier.cpp
    state/broadcast_queue.cpp state/gossip_queue.cpp state/member_table.cpp state/shared_state.cpp
    state/seniority.cpp state/suspicion.cpp
    values/message.cpp values/record.cpp
  USES base)
