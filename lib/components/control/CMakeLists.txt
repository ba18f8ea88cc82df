# lifering::control, the HTTP interface of a member: a separate library on top of lifering::lifering.

# The files of page/ are combined into one string. Each file replaces the placeholder @FILE@ in page.html.
foreach(part page.html page.css text.js names.js ring.js lists.js client.js sign_in.js main.js)
  file(READ page/${part} ${part})
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS page/${part})
endforeach()
string(CONFIGURE "${page.html}" page @ONLY)
configure_file(page.cpp.in page.cpp @ONLY)

lifering_messages(messages control health_query)
lifering_layer(control
  SOURCES
    changes.cpp diagnosis.cpp event_history.cpp handler.cpp health_monitor.cpp json.cpp keys.cpp
    peer_service.cpp pins.cpp status.cpp health_query.cpp health_response.cpp table_feed.cpp health_report.cpp
    health_summary.cpp views.cpp why.cpp
    server/access.cpp server/listening_socket.cpp server/microhttpd_adapter.cpp server/server.cpp server/socket_owner.cpp
    settings/member_flags.cpp settings/unknown_variables.cpp
    ${CMAKE_CURRENT_BINARY_DIR}/page.cpp ${messages}
  LINKS lifering lifering::microhttpd lifering::protobuf lifering::sodium nlohmann_json::nlohmann_json)
# This library is built with -O1, because no lookup runs its code and -O3 takes 50 % longer to compile.
target_compile_options(lifering_control PRIVATE ${LIFERING_COLD})

lifering_companion(control LINKS lifering::microhttpd lifering::protobuf lifering::sodium)
lifering_link_lookups(control)
