lifering_test(net
  SOURCES
    advertise_test.cpp listening_test.cpp name_service_test.cpp own_address_test.cpp
    resolver_test.cpp stream_limits_test.cpp stream_test.cpp tcp_connection_test.cpp udp_socket_test.cpp
    driver_log_test.cpp driver_stop_test.cpp driver_test.cpp handshake_disturbed_test.cpp handshake_test.cpp
    encryption_test.cpp transport_test.cpp
  LAYERS base swim wire net
  LINKS lifering::asio
  WAITS)

# Sanitizers have an allocator of their own.
if(NOT LIFERING_SANITIZE)
  lifering_test(net_allocation
    SOURCES allocation_test.cpp
    LAYERS base swim wire net
    LINKS lifering::asio)
endif()
