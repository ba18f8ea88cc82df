// Opens a listening port for a socket of Asio.
#pragma once

#include <lifering/cluster/endpoint.hpp>
#include <lifering/error.hpp>
#include <optional>

#include "base/system/port.hpp"
#include "base/system/sockets.hpp"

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

}  // namespace lifering::net
