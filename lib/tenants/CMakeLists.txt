# lifering::tenants, durable state for each tenant: a separate library on top of lifering::ownership.

# The decisions, which need no socket and no thread. The simulator links this alone.
lifering_messages(messages tenants tenants)
lifering_layer(tenants_machine SOURCES caller.cpp format.cpp health.cpp holder.cpp request_stats.cpp scheduler.cpp send_buffer.cpp ${messages}
  LINKS lifering::protobuf)

lifering_layer(tenants SOURCES connections.cpp driver.cpp store_watch.cpp tenants.cpp testing.cpp LINKS lifering)

lifering_companion(tenants LINKS lifering::protobuf lifering::sodium)
target_sources(lifering-tenants PRIVATE $<TARGET_OBJECTS:lifering_tenants_machine>)
if(BUILD_SHARED_LIBS)
  target_sources(lifering-tenants PRIVATE $<TARGET_OBJECTS:lifering_net_carriers> $<TARGET_OBJECTS:lifering_wire_channel>)
endif()
target_link_libraries(lifering-tenants PUBLIC lifering-ownership)

# The state store for PostgreSQL is part of lifering::postgres; see ../ownership.

# SQLite gives a single host crash-safe conditional writes without a server.
lifering_require(LIFERING_SQLITE lifering::sqlite "SQLite" SQLite::SQLite3)
if(LIFERING_SQLITE)
  lifering_layer(sqlite SOURCES stores/sqlite.cpp LINKS SQLite::SQLite3)
  lifering_companion(sqlite LINKS SQLite::SQLite3)
  target_link_libraries(lifering-sqlite PUBLIC lifering-tenants)
endif()
