// Opens the two sockets that make up a member's address: UDP and TCP on one port.
#pragma once

#include <lifering/cluster/endpoint.hpp>
#include <lifering/error.hpp>
#include <optional>

#include "base/system/port.hpp"
#include "base/system/sockets.hpp"
#include "net/io.hpp"

namespace lifering::net {

/// base::open_port() for a socket or an acceptor of Asio. Sets `local` to the bound address.
template <class Socket>
std::optional<problem> open_port(const base::port_request& wanted, Socket& into, endpoint& local) {
  const auto opened = base::open_port(wanted);
  if (!opened) return problem{static_cast<errc>(opened.error.value()), opened.message};
  local = opened.value.address;
  const auto family = local.is_v4() ? Socket::protocol_type::v4() : Socket::protocol_type::v6();
  const auto error = base::assign_socket(into, family, opened.value.descriptor);
  if (error) return problem{errc::invalid_address, local.to_string() + ": " + error.message()};
  return std::nullopt;
}

struct listening_sockets {
  io::udp_socket udp;
  io::tcp_acceptor tcp;
  endpoint local;  ///< The bound address, with the actual port.
};

/// Binds both sockets to `bind`. Port 0 chooses a port that is free for both protocols. After a
/// problem nothing is left open.
std::optional<problem> open_listening(const io::executor& executor, const endpoint& bind,
                                      std::optional<listening_sockets>& out);

}  // namespace lifering::net
