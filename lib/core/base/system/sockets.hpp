// Opens sockets that no child process inherits. If a child of the application kept one of our
// sockets, our port would stay bound after a crash, and a peer would not see the end of a
// connection that we have closed.
//
// Each socket has FD_CLOEXEC from its first moment, since another thread may start a subprocess at
// any time. And a child made by fork() closes its copies before fork() returns, by a handler that
// the first socket registers with pthread_atfork(). That only drops the child's references, so the
// parent notices nothing. The child must then never use or destroy the objects that own those
// sockets; see fork.hpp.
//
// The sockets may be closed in the usual ways. All functions are thread-safe.
#pragma once

#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <system_error>

namespace lifering::base {

/// As socket(2). Returns -1 and sets errno if it fails.
int open_socket(int family, int type);

/// As accept4(2). `listening` must be non-blocking: this call holds a mutex that fork() also takes,
/// so blocking here would block every fork() in the process.
int accept_socket(int listening, sockaddr* peer, socklen_t* size, int flags = 0);

/// Hands a descriptor from open_socket() or accept_socket() to a closed Asio socket or acceptor.
/// Returns errno if `descriptor` is negative, or else the error of the assignment.
template <class Socket>
std::error_code assign_socket(Socket& socket, const typename Socket::protocol_type& protocol,
                              int descriptor) {
  if (descriptor < 0) return {errno, std::system_category()};
  std::error_code error;
  socket.assign(protocol, descriptor, error);
  if (error) ::close(descriptor);
  return error;
}

/// Use this instead of Asio's `socket.open(protocol)`, which doesn't set FD_CLOEXEC.
template <class Socket>
std::error_code open_socket(Socket& socket, const typename Socket::protocol_type& protocol) {
  return assign_socket(socket, protocol, open_socket(protocol.family(), protocol.type()));
}

/// Use this instead of Asio's `listening.accept(socket, peer)`. The acceptor must be non-blocking.
/// The error is std::errc::operation_would_block if no connection is waiting.
template <class Acceptor, class Socket>
std::error_code accept_socket(Acceptor& listening, Socket& socket,
                              typename Socket::endpoint_type& peer) {
  auto size = static_cast<socklen_t>(peer.capacity());
  const int descriptor = accept_socket(listening.native_handle(), peer.data(), &size);
  return assign_socket(socket, peer.protocol(), descriptor);
}

}  // namespace lifering::base
