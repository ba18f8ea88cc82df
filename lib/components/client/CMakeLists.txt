# lifering::client, which implements <lifering/ring_client.hpp>: a separate library on top of lifering::lifering.

lifering_layer(client SOURCES http.cpp ring_client.cpp table.cpp USES base ring net)
lifering_companion(client)
if(BUILD_SHARED_LIBS)
  target_sources(lifering-client PRIVATE $<TARGET_OBJECTS:lifering_net_lookups> $<TARGET_OBJECTS:lifering_ring_publication>)
  target_link_libraries(lifering-client PRIVATE lifering::cares)
endif()
