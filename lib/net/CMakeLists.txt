# The shell: sockets, streams, resolver, and the driver that joins them to the machine.

lifering_layer(net
  SOURCES
    advertise.cpp driver.cpp operations.cpp
    own_address.cpp stream.cpp stream_set.cpp transport_carrier.cpp
    dns/name_lookup.cpp dns/questions.cpp dns/resolver.cpp dns/seed.cpp
    sockets/acceptor.cpp sockets/listening.cpp sockets/socket_carrier.cpp sockets/tcp_connection.cpp
    sockets/udp_socket.cpp
  USES base swim wire
  LINKS lifering::cares Threads::Threads)
