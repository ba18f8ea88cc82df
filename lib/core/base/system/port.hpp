// Opens a port. Every port of the library and of its programs is opened here, so an address means
// the same for all of them, and a failure is explained in the same words.
#pragma once

#include <lifering/cluster/endpoint.hpp>
#include <lifering/error.hpp>
#include <string_view>

namespace lifering::base {

/// The address and the kind of socket that open_port() is to open.
struct port_request {
  /// The address to bind to. [::] means all IPv6 and IPv4 addresses of the host, and falls back to
  /// 0.0.0.0 if the kernel has no IPv6. With port 0, the system chooses a free port.
  endpoint address;
  int type;  ///< SOCK_STREAM or SOCK_DGRAM, perhaps with SOCK_NONBLOCK.
  /// The name of the setting that `address` comes from, for error messages.
  std::string_view option;
  int backlog = 0;  ///< For listen(2). With 0, the socket is only bound.
};

struct bound_socket {
  int descriptor = -1;  ///< The caller must close it.
  endpoint address{};   ///< The bound address, with the port that the system has chosen.
};

/// Opens and binds a socket. Fails with errc::address_in_use or errc::invalid_address, and then
/// leaves nothing open.
result<bound_socket> open_port(const port_request& request);

}  // namespace lifering::base
