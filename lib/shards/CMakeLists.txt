# lifering::shards, entries that follow their keys: a library of its own on top of lifering::lifering.

# All that needs no socket and no thread. The simulator links this alone.
lifering_layer(shards_machine
  SOURCES codec.cpp framing.cpp machine.cpp multi_reads.cpp options.cpp replicator.cpp router.cpp server.cpp
    group/admission.cpp group/failure_detector.cpp group/founding.cpp group/group.cpp group/lease.cpp group/roster.cpp
    group/routes.cpp group/split_brain.cpp store/key_hash.cpp store/lru_table.cpp store/memory_store.cpp
  LINKS lifering::sodium)

lifering_layer(shards
  SOURCES shell/network.cpp shell/node.cpp shell/node_shell.cpp shell/streams.cpp
  LINKS lifering)

lifering_companion(shards LINKS lifering::sodium)
target_sources(lifering-shards
  PRIVATE $<TARGET_OBJECTS:lifering_shards_machine>
  PUBLIC FILE_SET HEADERS FILES ${PROJECT_SOURCE_DIR}/include/lifering/store.hpp)
