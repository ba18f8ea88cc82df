// Just enough HTTP/2 to act as a gRPC client or server that sends metadata which gRPC itself would
// refuse to send.
#pragma once

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "support/assertions/catch.hpp"
#include "support/members/own_host.hpp"

namespace raw_grpc {

/// A name and a value, each shorter than 127 bytes.
using field = std::pair<std::string, std::string>;

inline const std::string preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

inline std::string big_endian(std::size_t number, int size) {
  std::string bytes;
  while (size-- > 0)
    bytes += static_cast<char>(number >> (8 * size));
  return bytes;
}

struct frame {
  enum : char { data = 0, headers = 1, reset = 3, settings = 4, ping = 6 };
  static constexpr char end_stream = 1, ack = 1, end_headers = 4;

  char type = data;
  char flags = 0;
  std::size_t stream = 0;
  std::string payload{};
};

/// Encodes the fields as literals of HPACK.
inline frame headers(std::size_t stream, const std::vector<field>& fields, char flags = 0) {
  frame result{frame::headers, static_cast<char>(frame::end_headers | flags), stream};
  for (const auto& [name, value] : fields)
    result.payload += big_endian(name.size(), 2) + name + big_endian(value.size(), 1) + value;
  return result;
}

inline frame message(std::size_t stream, const std::string& bytes, char flags = 0) {
  return {frame::data, flags, stream, '\0' + big_endian(bytes.size(), 4) + bytes};
}

/// Owns a blocking socket.
class connection {
 public:
  explicit connection(int socket) : socket_(socket) {
    const int on = 1;
    ::setsockopt(socket_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  }
  connection(const connection&) = delete;
  ~connection() { ::close(socket_); }

  void send_bytes(const std::string& bytes) const {
    ::send(socket_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
  }

  void send(const frame& sent) const {
    send_bytes(big_endian(sent.payload.size(), 3) + sent.type + sent.flags +
               big_endian(sent.stream, 4) + sent.payload);
  }

  std::string receive_bytes(std::size_t size) {
    std::string bytes(size, '\0');
    if (size > 0 && ::recv(socket_, bytes.data(), size, MSG_WAITALL) != std::ssize(bytes))
      is_closed_ = true;
    return bytes;
  }

  /// Acknowledges the frame if necessary. Returns nothing once the peer has closed the connection.
  std::optional<frame> receive() {
    const std::size_t size = receive_number(3);
    const frame got{receive_bytes(1)[0], receive_bytes(1)[0], receive_number(4),
                    receive_bytes(size)};
    if (is_closed_) return std::nullopt;
    if (got.type == frame::settings && got.flags == 0) send({frame::settings, frame::ack});
    if (got.type == frame::ping && got.flags == 0) send({frame::ping, frame::ack, 0, got.payload});
    return got;
  }

 private:
  std::size_t receive_number(std::size_t size) {
    std::size_t number = 0;
    for (const char byte : receive_bytes(size))
      number = number << 8 | static_cast<unsigned char>(byte);
    return number;
  }

  const int socket_;
  bool is_closed_ = false;
};

inline sockaddr_in own_address(int port) {
  return {AF_INET,
          htons(static_cast<std::uint16_t>(port)),
          {::inet_addr(lifering_test::own_host().c_str())},
          {}};
}

/// Makes a call with one request and one additional field, and waits until the call has ended.
inline void call(int port, const std::string& method, const std::string& request,
                 const field& extra) {
  const int socket = ::socket(AF_INET, SOCK_STREAM, 0);
  connection peer(socket);
  const sockaddr_in address = own_address(port);
  REQUIRE(::connect(socket, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0);
  peer.send_bytes(preface);
  peer.send({frame::settings});
  peer.send(headers(1, {{":method", "POST"},
                        {":scheme", "http"},
                        {":path", method},
                        {":authority", "a"},
                        {"te", "trailers"},
                        {"content-type", "application/grpc"},
                        extra}));
  peer.send(message(1, request, frame::end_stream));
  while (const auto got = peer.receive()) {
    if (got->type == frame::reset) return;
    if (got->type == frame::headers && (got->flags & frame::end_stream) != 0) return;
  }
}

/// Responds to every call with an empty message. It serves one connection at a time, and its
/// destructor waits until the client has closed that connection.
class server {
 public:
  explicit server(int port) {
    const sockaddr_in address = own_address(port);
    REQUIRE(::bind(listener_, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0);
    REQUIRE(::listen(listener_, 16) == 0);
    thread_ = std::thread([this] {
      for (int socket; (socket = ::accept(listener_, nullptr, nullptr)) >= 0;)
        serve(connection(socket));
    });
  }
  ~server() {
    ::shutdown(listener_, SHUT_RDWR);
    thread_.join();
    ::close(listener_);
  }

  void respond_with(const field& header, const field& trailer) {
    const std::lock_guard lock(mutex_);
    header_ = header;
    trailer_ = trailer;
  }

 private:
  void serve(connection peer) {
    peer.receive_bytes(preface.size());
    peer.send({frame::settings});
    while (const auto got = peer.receive()) {
      if (got->type != frame::data || (got->flags & frame::end_stream) == 0) continue;
      const std::lock_guard lock(mutex_);
      peer.send(headers(got->stream,
                        {{":status", "200"}, {"content-type", "application/grpc"}, header_}));
      peer.send(message(got->stream, ""));
      peer.send(headers(got->stream, {{"grpc-status", "0"}, trailer_}, frame::end_stream));
    }
  }

  const int listener_ = ::socket(AF_INET, SOCK_STREAM, 0);
  std::mutex mutex_;
  field header_;
  field trailer_;
  std::thread thread_;
};

}  // namespace raw_grpc
