// A byte stream to a peer: a TCP connection, or a stream of the application's transport.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <system_error>
#include <utility>

namespace lifering::net {

/// The completion callbacks of a connection, called on the strand.
class connection_user {
 public:
  virtual void connected(std::error_code error) = 0;

  /// A read has ended. If the peer has finished sending, the error is asio::error::eof.
  virtual void read_completed(std::error_code error, std::size_t size) = 0;
  virtual void write_completed(std::error_code error, std::size_t size) = 0;

 protected:
  ~connection_user() = default;
};

/// A connection is owned by its connection_user. At most one read and one write may be pending at a
/// time. After close(), their callbacks may or may not be called.
class connection {
 public:
  virtual ~connection() = default;

  /// Starts to connect. Call it only on a connection that came from carrier::make_connection(), not
  /// on an accepted one.
  virtual void connect(std::shared_ptr<connection_user> user) = 0;

  /// Like connect(), but uses only one socket, so it takes longer to recover from a lost packet.
  virtual void connect_once(std::shared_ptr<connection_user> user) { connect(std::move(user)); }

  /// Start an asynchronous read or write. The buffer must be owned by `user`: the connection keeps
  /// `user` alive until the operation has ended, and so the buffer stays valid.
  virtual void read_some(std::span<std::uint8_t> into, std::shared_ptr<connection_user> user) = 0;
  virtual void write(std::span<const std::uint8_t> bytes,
                     std::shared_ptr<connection_user> user) = 0;

  /// Writes what can be written without waiting, and returns its size. This avoids an asynchronous
  /// operation. No write may be pending. After an error it returns 0, and write() then reports the
  /// error.
  virtual std::size_t try_write(std::span<const std::uint8_t>) { return 0; }

  /// Configures the socket to buffer only about `bytes` for sending, and to fail the connection if
  /// they stay unacknowledged for `timeout`, and to send keepalives. Call it after a long-lived
  /// connection is established.
  virtual void tune_for_pool(std::size_t /*bytes*/, std::chrono::milliseconds /*timeout*/) {}

  /// Makes an idle connection outlast the timeouts of firewalls, and fail if the peer's host is
  /// gone.
  virtual void keep_alive() {}

  /// For an established connection; see swim::stream_opened::path.
  virtual std::uint64_t path() const { return 0; }

  /// After a failed read or write, and before close(): see transport_stream::rejection().
  virtual std::string rejection() const { return {}; }

  /// Gives up the connection's socket, or returns -1 if it has none. No operation may be pending.
  virtual int release_socket() { return -1; }

  /// Closes our direction only. The peer reads the bytes written so far, and then the end of the
  /// stream.
  virtual void end_sending() = 0;

  virtual void close() = 0;
};

}  // namespace lifering::net
