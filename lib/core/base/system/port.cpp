#include "base/system/port.hpp"

#include <cerrno>
#include <string>

#include "base/system/socket_address.hpp"
#include "base/system/sockets.hpp"

namespace lifering::base {
namespace {

bool is_tcp(const port_request& request) {
  return (request.type & ~SOCK_NONBLOCK) == SOCK_STREAM;
}

bool bind_and_listen(int socket, const port_request& request) {
  const endpoint& at = request.address;
  const auto set = [socket](int level, int name, int value) {
    return ::setsockopt(socket, level, name, &value, sizeof value) == 0;
  };
  if (!at.is_v4() && !set(IPPROTO_IPV6, IPV6_V6ONLY, at.is_unspecified() ? 0 : 1)) return false;
  // Set SO_REUSEADDR, so that a restarted process can bind while its old connections are in
  // TIME_WAIT. Don't set it for UDP, where it would let two processes share the port.
  if (is_tcp(request) && !set(SOL_SOCKET, SO_REUSEADDR, 1)) return false;
  // Check listen() as well as bind(): if two processes bind to a TCP port at the same time, both
  // calls of bind() succeed, and only the second listen() fails.
  const socket_address address(at);
  return ::bind(socket, address.get(), address.size()) == 0 &&
         (request.backlog == 0 || ::listen(socket, request.backlog) == 0);
}

std::string explain_port_error(const port_request& request, int error) {
  const endpoint& at = request.address;
  const std::string address = at.to_string();
  const std::string protocol = is_tcp(request) ? "TCP" : "UDP";
  const bool is_link_local = at.bytes[0] == 0xfe && (at.bytes[1] & 0xc0) == 0x80;
  const std::string prefix = "failed to listen on " + address + " (" + protocol + "): ";
  if (error == EADDRINUSE) {
    return prefix + "address already in use; stop the process that uses it, or choose another port";
  }
  if (error == EADDRNOTAVAIL) {
    return prefix +
           (at.is_multicast() ? "multicast addresses are not supported"
                              : "the address is not assigned to any local interface") +
           "; specify a local address, 0.0.0.0 or [::]";
  }
  if (error == EACCES) {
    return prefix + "permission denied; grant CAP_NET_BIND_SERVICE, or choose a port above 1023";
  }
  if (error == EAFNOSUPPORT) {
    return prefix + (at.is_v4() ? "IPv4 is not available on this host; specify an IPv6 address"
                                : "IPv6 is not available on this host; specify an IPv4 address");
  }
  if (is_link_local && (error == EINVAL || error == ENODEV)) {
    return prefix +
           "a link-local address requires a valid interface index; specify an address such as "
           "[fe80::1%2]:7946";
  }
  return prefix + std::generic_category().message(error) + "; check the address specified";
}

}  // namespace

result<bound_socket> open_port(const port_request& request) {
  const auto fail = [&request](int error) {
    return failure(error == EADDRINUSE ? errc::address_in_use : errc::invalid_address,
                   explain_port_error(request, error) + " with " + std::string(request.option));
  };
  const endpoint& at = request.address;
  if (at.is_multicast()) return fail(EADDRNOTAVAIL);
  const int socket = open_socket(at.is_v4() ? AF_INET : AF_INET6, request.type);
  if (socket < 0 && errno == EAFNOSUPPORT && !at.is_v4() && at.is_unspecified())
    return open_port({endpoint::v4({}, at.port), request.type, request.option, request.backlog});
  if (socket < 0) return fail(errno);

  sockaddr_storage storage{};
  auto* const bound = reinterpret_cast<sockaddr*>(&storage);
  socklen_t size = sizeof storage;
  if (bind_and_listen(socket, request) && ::getsockname(socket, bound, &size) == 0)
    return bound_socket{socket, *socket_address::to_endpoint(bound)};
  const int error = errno;
  ::close(socket);
  return fail(error);
}

}  // namespace lifering::base
