set(publication publication/asymmetric_fence.cpp publication/hazard_pointers.cpp)

lifering_layer(ring
  SOURCES
    claims.cpp equal_ranks.cpp foreign.cpp hash_ring.cpp placement.cpp point_table.cpp preference.cpp
    rendezvous.cpp replica_diff.cpp ring_table.cpp slots.cpp snapshot.cpp virtual_nodes.cpp
    hashing/crc32.cpp hashing/crc32_arm.cpp hashing/crc32_x86.cpp
    ${publication}
  USES base)

# The client publishes its tables in the same way, which a shared lifering doesn't export.
lifering_private_objects(lifering_ring_publication ${publication})
