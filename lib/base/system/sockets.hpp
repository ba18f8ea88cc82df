// How the library makes its sockets, so that no other process keeps them open. A child of the
// application that had one would keep our port bound after a crash, and a peer waiting on a
// connection that we have closed.
//
// Each socket has FD_CLOEXEC from its first moment, since another thread may start a subprocess at
// any time. And a child made by fork() closes its copies before fork() returns, by a handler that
// the first socket registers with pthread_atfork(). That only drops the child's references, so the
// parent notices nothing. The child must then never use or destroy the objects that own those
// sockets; see fork.hpp.
//
// Close a socket in any way. All functions are thread-safe.
#pragma once

#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <system_error>

namespace lifering::base {

/// As socket(2). Returns -1 and sets errno if it fails.
int open_socket(int family, int type);

/// As accept4(2). `listening` must be non-blocking, because fork() waits for this call.
int accept_socket(int listening, sockaddr* peer, socklen_t* size, int flags = 0);

/// Gives the result of one of these two functions to a closed socket or acceptor of Asio, which
/// can't set FD_CLOEXEC by itself. Returns the error of either step.
template <class Socket>
std::error_code assign_socket(Socket& to, const typename Socket::protocol_type& protocol,
                              int made) {
  if (made < 0) return {errno, std::system_category()};
  std::error_code error;
  to.assign(protocol, made, error);
  if (error) ::close(made);
  return error;
}

/// Takes the place of `closed.open(protocol)` for a socket or acceptor of Asio.
template <class Socket>
std::error_code open_socket(Socket& closed, const typename Socket::protocol_type& protocol) {
  return assign_socket(closed, protocol, open_socket(protocol.family(), protocol.type()));
}

/// Takes the place of `listening.accept(closed, peer)` for a non-blocking acceptor of Asio. The
/// error is std::errc::operation_would_block if no connection is waiting.
template <class Acceptor, class Socket>
std::error_code accept_socket(Acceptor& listening, Socket& closed,
                              typename Socket::endpoint_type& peer) {
  auto size = static_cast<socklen_t>(peer.capacity());
  const int made = accept_socket(listening.native_handle(), peer.data(), &size);
  return assign_socket(closed, peer.protocol(), made);
}

}  // namespace lifering::base
