# lifering::http, which implements <lifering/http.hpp>: a separate library on top of lifering::lifering.

lifering_layer(http
  SOURCES
    wire/buffers.cpp wire/hop_channel.cpp wire/message.cpp wire/parser.cpp wire/request.cpp wire/response.cpp
    driver/connection.cpp driver/destinations.cpp driver/event_loop.cpp driver/exchange.cpp
    driver/front_end.cpp driver/local_handler.cpp driver/router.cpp
  LINKS lifering lifering::boost lifering::sodium)
# Boost's private namespace and settings must not reach the other files.
set_source_files_properties(wire/parser.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON
  COMPILE_OPTIONS $<$<CXX_COMPILER_ID:Clang>:-Wno-inconsistent-missing-override>)
set_target_properties(lifering_http PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)

lifering_companion(http LINKS lifering::sodium)
if(BUILD_SHARED_LIBS)
  target_sources(lifering-http PRIVATE $<TARGET_OBJECTS:lifering_wire_channel>)
endif()
