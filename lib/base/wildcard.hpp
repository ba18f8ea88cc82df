// The address on which a socket listens for both IPv4 and IPv6.
#pragma once

#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <lifering/cluster/endpoint.hpp>

namespace lifering::base {

/// The address to bind to if the user has asked for this one. [::] stands for all addresses of the
/// host, so it becomes 0.0.0.0 if the kernel has no IPv6. Other addresses stay as they are.
inline endpoint bindable(const endpoint& wanted) {
  if (wanted.is_v4() || !wanted.is_unspecified()) return wanted;
  const int probe = ::socket(AF_INET6, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (probe < 0) return errno == EAFNOSUPPORT ? endpoint::v4({}, wanted.port) : wanted;
  ::close(probe);
  return wanted;
}

}  // namespace lifering::base
