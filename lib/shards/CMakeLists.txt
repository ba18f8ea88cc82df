# lifering::shards, entries that follow their keys: a library of its own on top of lifering::lifering.

# All that needs no socket and no thread. The simulator links this alone.
lifering_layer(shards_machine
  SOURCES codec.cpp framing.cpp group.cpp key_hash.cpp lru_table.cpp machine.cpp memory_store.cpp options.cpp
    replicator.cpp router.cpp server.cpp
  LINKS lifering::sodium)

lifering_layer(shards
  SOURCES shell/cache.cpp shell/cache_store.cpp shell/engine.cpp shell/network.cpp shell/node.cpp
    shell/streams.cpp
  LINKS lifering)

lifering_companion(shards LINKS lifering::sodium)
target_sources(lifering-shards
  PRIVATE $<TARGET_OBJECTS:lifering_shards_machine>
  PUBLIC FILE_SET HEADERS FILES ${PROJECT_SOURCE_DIR}/include/lifering/store.hpp)
