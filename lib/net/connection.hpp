// A byte stream to a peer: a TCP connection, or a stream of the application's transport.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/endpoint.hpp>
#include <memory>
#include <span>
#include <system_error>

namespace lifering::net {

/// The completion callbacks of a connection, called on the strand.
class connection_user {
 public:
  virtual void connected(std::error_code error) = 0;

  /// The peer's end of stream is asio::error::eof.
  virtual void arrived(std::error_code error, std::size_t size) = 0;
  virtual void written(std::error_code error, std::size_t size) = 0;

 protected:
  ~connection_user() = default;
};

/// Owned by its connection_user. One read and one write may be pending; after close() they may or
/// may not complete.
class connection {
 public:
  virtual ~connection() = default;

  /// Only for connections that a connector has made.
  virtual void connect(std::shared_ptr<connection_user> user) = 0;

  /// The user owns the memory of the span.
  virtual void read_some(std::span<std::uint8_t> into, std::shared_ptr<connection_user> user) = 0;
  virtual void write(std::span<const std::uint8_t> bytes,
                     std::shared_ptr<connection_user> user) = 0;

  /// Half-closes: the peer reads an end of stream after the bytes written so far.
  virtual void end_sending() = 0;

  virtual void close() = 0;
};

/// Makes the connections that a member opens.
class connector {
 public:
  /// Returns a connection that is not connected yet, or null and an error.
  virtual std::unique_ptr<connection> make_connection(const endpoint& to,
                                                      std::error_code& error) = 0;

 protected:
  ~connector() = default;
};

}  // namespace lifering::net
