# The shell: sockets, streams, resolver, and the driver that joins them to the machine.

lifering_floor(net
  SOURCES
    acceptor.cpp advertise.cpp allow_list.cpp asio.cpp driver.cpp driver_datagrams.cpp driver_streams.cpp listening.cpp
    name_service.cpp operations.cpp own_address.cpp resolver.cpp seed.cpp socket_carrier.cpp stream.cpp stream_set.cpp
    tcp_connection.cpp transport_carrier.cpp udp_socket.cpp
  USES base swim wire
  LINKS lifering::asio Threads::Threads)
