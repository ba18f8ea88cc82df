# lifering::cache, a read-through cache on a node of shards. It is part of the library lifering::shards.

# All that needs no socket and no thread. The simulator links this alone.
lifering_layer(cache_machine SOURCES cache_store.cpp flights.cpp load_queue.cpp record.cpp)

lifering_layer(cache SOURCES cache.cpp cache_shell.cpp LINKS lifering)

target_sources(lifering-shards
  PRIVATE $<TARGET_OBJECTS:lifering_cache_machine> $<TARGET_OBJECTS:lifering_cache>
  PUBLIC FILE_SET HEADERS FILES ${PROJECT_SOURCE_DIR}/include/lifering/cache.hpp)
