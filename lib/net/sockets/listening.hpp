// Opens the two sockets that make up a member's address: UDP and TCP on one port.
#pragma once

#include <lifering/cluster/endpoint.hpp>
#include <lifering/error.hpp>
#include <optional>

#include "net/io.hpp"

namespace lifering::net {

struct listening_sockets {
  io::udp_socket udp;
  io::tcp_acceptor tcp;
  endpoint local;  ///< The bound address, with the actual port.
};

/// Binds both sockets to `bind`. Port 0 chooses a port that is free for both protocols. The address
/// [::] accepts IPv4 as well. After a problem nothing is left open.
std::optional<problem> open_listening(const io::executor& executor, const endpoint& bind,
                                      std::optional<listening_sockets>& out);

}  // namespace lifering::net
