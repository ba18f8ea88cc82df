lifering_floor(swim
  SOURCES
    admission.cpp admission_candidates.cpp agreement_tracker.cpp anti_entropy.cpp broadcast_queue.cpp broadcaster.cpp
    disseminator.cpp failure_detector.cpp gossip_queue.cpp joiner.cpp leaver.cpp local_member.cpp machine.cpp
    member_table.cpp membership.cpp message.cpp metadata_puller.cpp prober.cpp protocol.cpp record.cpp
    inspector.cpp querier.cpp shared_state.cpp stream_sessions.cpp suspicion.cpp
  USES base)
