// Opens a listening port for a socket of Asio.
#pragma once

#include <lifering/cluster/endpoint.hpp>
#include <lifering/error.hpp>
#include <optional>

#include "base/system/port.hpp"
#include "base/system/sockets.hpp"

namespace lifering::net {

/// Opens the port with base::open_port(), and assigns it to an Asio socket or acceptor. Sets
/// `local` to the bound address.
template <class Socket>
std::optional<problem> open_port(const base::port_request& request, Socket& socket,
                                 endpoint& local) {
  const auto opened = base::open_port(request);
  if (!opened) return problem{static_cast<errc>(opened.error().value()), opened.message()};
  local = opened->address;
  const auto family = local.is_v4() ? Socket::protocol_type::v4() : Socket::protocol_type::v6();
  const auto error = base::assign_socket(socket, family, opened->descriptor);
  if (error) return problem{errc::invalid_address, local.to_string() + ": " + error.message()};
  return std::nullopt;
}

}  // namespace lifering::net
