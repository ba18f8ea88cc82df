# lifering::compat, the placements of other systems: a library of its own on top of lifering::lifering.

lifering_floor(compat
  SOURCES
    compat.cpp
    envoy_ring.cpp
    haproxy.cpp
    haproxy_hash.cpp
    kafka.cpp
    ketama.cpp
    maglev.cpp
    md5.cpp
    memcached_hash.cpp
    murmur.cpp
    nginx.cpp
    option_text.cpp
    redis_slots.cpp
    servers.cpp
    wide_circle.cpp
    xxhash.cpp
  USES base ring
  LINKS lifering::xxhash)

lifering_companion(compat)
