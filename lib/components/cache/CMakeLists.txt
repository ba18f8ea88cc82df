# lifering::cache, a library of its own on top of lifering::lifering.

# These two need no socket and no thread. The simulator links them alone.
lifering_layer(cache_shards
  SOURCES store/compacting_pool.cpp store/eviction_policy.cpp store/item.cpp store/item_table.cpp store/memory_store.cpp
    store/slot_stack.cpp
    wire/codec.cpp wire/framing.cpp
    group/admission.cpp group/failure_detector.cpp group/bootstrapper.cpp group/cache_group.cpp group/census.cpp
    group/group_view.cpp group/lease.cpp group/route_table.cpp group/split_brain.cpp
    shards/forwarder.cpp shards/machine.cpp shards/multi_reads.cpp shards/replicator.cpp shards/router.cpp shards/server.cpp
  LINKS lifering::sodium)
lifering_layer(cache_loading SOURCES loading/cache_store.cpp loading/single_flight.cpp loading/load_queue.cpp loading/record.cpp)

lifering_layer(cache_node
  SOURCES driver/network.cpp driver/node_driver.cpp driver/options.cpp driver/port_checker.cpp driver/request_table.cpp
  LINKS lifering)
lifering_layer(cache SOURCES driver/cache.cpp driver/cache_driver.cpp LINKS lifering)

set(lower_layers
  $<TARGET_OBJECTS:lifering_cache_shards> $<TARGET_OBJECTS:lifering_cache_loading> $<TARGET_OBJECTS:lifering_cache_node>)
if(BUILD_SHARED_LIBS)
  list(APPEND lower_layers $<TARGET_OBJECTS:lifering_net_carriers> $<TARGET_OBJECTS:lifering_wire_channel>)
endif()
lifering_companion(cache LINKS lifering::sodium)
target_sources(lifering-cache PRIVATE ${lower_layers})

# For the program lifering-cache and for tests. They use the internal headers, whose symbols a shared library hides.
add_library(lifering_cache_internals INTERFACE)
target_link_libraries(lifering_cache_internals INTERFACE lifering_cache lifering_cache_shards)
target_sources(lifering_cache_internals INTERFACE ${lower_layers} $<TARGET_OBJECTS:lifering_cache>)
if(BUILD_SHARED_LIBS)
  target_sources(lifering_cache_internals INTERFACE $<TARGET_OBJECTS:lifering_base_helpers>)
endif()
