// A member's UDP socket. It receives and sends in batches, with recvmmsg(2) and sendmmsg(2), and
// reads ICMP errors from the socket's error queue (see ip(7)). It keeps receiving after any error,
// until close() is called.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/cluster/endpoint.hpp>
#include <optional>
#include <span>
#include <system_error>
#include <vector>

#include "base/containers/scratch.hpp"
#include "net/carrier.hpp"

namespace lifering::net {

class udp_socket final : public datagram_port {
 public:
  /// The most bytes that we queue while the system's send buffer is full. Further datagrams are
  /// dropped.
  static constexpr std::size_t max_backlog = std::size_t{4} << 20;

  /// Takes a bound socket. `settings` must outlive this object.
  udp_socket(io::udp_socket bound, const carrier::settings& settings);

  void start() { wait(io::udp_socket::wait_read); }
  void close();

  void send(const endpoint& to, std::span<const std::uint8_t> bytes) override;
  void flush() override;
  void receive_pending() override;
  bool is_congested() override;
  std::size_t queued() const noexcept override { return outbox_ ? (*outbox_)->bytes.size() : 0; }

  /// The buffer sizes that the system has granted, in bytes.
  int receive_buffer() const noexcept { return receive_buffer_; }
  int send_buffer() const noexcept { return send_buffer_; }

 private:
  /// The datagrams that wait for flush(). Their content is stored back to back in `bytes`.
  struct outbox {
    struct datagram {
      endpoint to;
      std::size_t offset;  ///< Where the datagram's content begins in `bytes`.
      std::size_t size;
    };
    std::vector<std::uint8_t> bytes;
    std::vector<datagram> datagrams;
    std::size_t finished = 0;  ///< How many entries of `datagrams` have been sent or dropped.

    void clear();
  };

  /// Waits asynchronously until the socket is readable or writable, and then receives or flushes.
  void wait(io::udp_socket::wait_type direction);
  /// Sends the next few queued datagrams with one system call.
  std::error_code send_batch(outbox& from);
  /// Reads and reports the ICMP errors in the socket's error queue. Returns whether there were any.
  bool read_error_queue();

  io::udp_socket socket_;
  const bool is_v6_;
  const carrier::settings& settings_;
  const int receive_buffer_;  ///< The size of the system's receive buffer, in bytes.
  const int send_buffer_;     ///< The size of the system's send buffer, in bytes.
  std::optional<base::scratch<outbox>> outbox_;  // Set only while datagrams are waiting.
  bool is_waiting_for_writable_ = false;
};

}  // namespace lifering::net
