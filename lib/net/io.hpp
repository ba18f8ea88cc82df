// Asio's types, bound to the driver's strand. Behind asio::any_io_executor, which has no room for a
// strand, each operation would cost several allocations.
#pragma once

#include <fcntl.h>

#include <asio/any_io_executor.hpp>
#include <asio/basic_waitable_timer.hpp>
#include <asio/error.hpp>
#include <asio/ip/tcp.hpp>
#include <asio/ip/udp.hpp>
#include <asio/strand.hpp>
#include <chrono>
#include <functional>
#include <system_error>

namespace lifering::net::io {

using executor = asio::strand<asio::any_io_executor>;
using udp_socket = asio::basic_datagram_socket<asio::ip::udp, executor>;
using tcp_socket = asio::basic_stream_socket<asio::ip::tcp, executor>;
using tcp_acceptor = asio::basic_socket_acceptor<asio::ip::tcp, executor>;
using timer = asio::basic_waitable_timer<std::chrono::steady_clock,
                                         asio::wait_traits<std::chrono::steady_clock>, executor>;

/// asio::post(), instantiated once.
void post(const executor& on, std::function<void()> work);

/// Keeps a program that the application executes from inheriting a socket, and with it our port.
/// Asio can't set the flag atomically, so call this right after opening.
template <class Socket>
void close_on_exec(Socket& socket) noexcept {
  ::fcntl(socket.native_handle(), F_SETFD, FD_CLOEXEC);
}

/// Moves a system error from Asio's own category to the standard one, which compares with
/// std::errc.
inline std::error_code to_standard(const std::error_code& error) {
  if (error.category() != asio::error::get_system_category()) return error;
  return {error.value(), std::system_category()};
}

}  // namespace lifering::net::io
