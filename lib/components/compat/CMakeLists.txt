# lifering::compat, the placements of other systems: a separate library on top of lifering::lifering.

lifering_layer(compat
  SOURCES
    compat.cpp envoy_ring.cpp haproxy.cpp kafka.cpp ketama.cpp maglev.cpp nginx.cpp option_text.cpp redis_slots.cpp
    servers.cpp wide_circle.cpp
    hashes/haproxy_hash.cpp hashes/md5.cpp hashes/memcached_hash.cpp hashes/murmur.cpp hashes/xxhash.cpp
  USES base ring
  LINKS lifering::xxhash)

lifering_companion(compat)
