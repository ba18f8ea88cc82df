// The byte streams between nodes. They are TCP connections, or streams of the application's
// lifering::transport. All functions and all handlers run on the thread of the io_context, and no
// handler is called from within the function that was given it.
#pragma once

#include <asio/io_context.hpp>
#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/cluster/transport.hpp>
#include <memory>
#include <span>
#include <string_view>
#include <system_error>

namespace lifering::cache_detail {

class stream {
 public:
  using handler = std::function<void(std::error_code)>;
  using read_handler = std::function<void(std::error_code, std::size_t)>;

  virtual ~stream() = default;

  /// The end of the stream is reported as an error. `done` must keep `into` alive.
  virtual void read_some(std::span<char> into, read_handler done) = 0;
  /// Takes as many bytes as it can without waiting, perhaps none, and returns their number.
  virtual std::size_t write_some(std::string_view bytes, std::error_code& error) = 0;
  /// Call this when write_some() has left bytes over.
  virtual void wait_until_writable(handler done) = 0;
  /// Pending handlers may still be called afterwards, or be dropped.
  virtual void close() = 0;
};

/// A node's address, at which it accepts streams, and from which it opens them.
class stream_port {
 public:
  using accept_handler = std::function<void(const endpoint& from, std::shared_ptr<stream>)>;

  virtual ~stream_port() = default;

  virtual endpoint address() const = 0;
  /// Begins to accept streams. Call it regularly, since accepting pauses after an error.
  virtual void listen() = 0;
  /// The stream may be closed at any time, but be used only after `done` has reported success.
  virtual std::shared_ptr<stream> connect(const endpoint& to, stream::handler done) = 0;
  /// The caller must have closed all streams.
  virtual void close() = 0;
};

/// Listens at `bind` with `custom`, or with TCP if that is null. Throws std::system_error if it
/// can't.
std::unique_ptr<stream_port> open_port(asio::io_context& io, std::shared_ptr<transport> custom,
                                       const endpoint& bind, stream_port::accept_handler accepted);

}  // namespace lifering::cache_detail
