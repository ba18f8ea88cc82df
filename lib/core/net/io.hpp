// Asio's socket and timer types, with the driver's strand as their executor type. The default type,
// asio::any_io_executor, is too small to hold a strand, so every operation would allocate memory.
#pragma once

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

/// The same as asio::post(). This wrapper is not a template, which saves compile time.
void post(const executor& on, std::function<void()> work);

/// Converts an error of Asio's system category to std::system_category, so that it can be compared
/// with std::errc.
inline std::error_code to_standard(const std::error_code& error) {
  if (error.category() != asio::error::get_system_category()) return error;
  return {error.value(), std::system_category()};
}

}  // namespace lifering::net::io
