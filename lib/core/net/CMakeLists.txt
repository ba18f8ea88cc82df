# The I/O driver of swim: sockets, streams, DNS, and the class that connects them to the state machine.

set(carriers operations.cpp transport_carrier.cpp
  sockets/socket_carrier.cpp sockets/tcp_connection.cpp sockets/udp_socket.cpp)
set(lookups dns/name_lookup.cpp dns/queries.cpp dns/seed.cpp)

lifering_layer(net
  SOURCES
    ${carriers} advertise.cpp datagram_pool.cpp driver.cpp lent_stream.cpp own_address.cpp stream.cpp stream_set.cpp tcp_transport.cpp
    ${lookups} dns/resolver.cpp
  USES base swim wire
  LINKS lifering::cares Threads::Threads)

# The cache uses the carriers too, and several components the lookups. A shared lifering exports neither.
lifering_private_objects(lifering_net_carriers ${carriers})
lifering_private_objects(lifering_net_lookups ${lookups})
if(BUILD_SHARED_LIBS)
  target_link_libraries(lifering_net_lookups PRIVATE lifering::cares)
endif()

# lifering_link_lookups(<component>): lets that library use net::name_lookup.
function(lifering_link_lookups name)
  if(BUILD_SHARED_LIBS)
    target_sources(lifering-${name} PRIVATE $<TARGET_OBJECTS:lifering_net_lookups>)
    target_link_libraries(lifering-${name} PRIVATE lifering::cares)
  endif()
endfunction()
