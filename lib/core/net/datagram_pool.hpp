// Sends datagrams on long-lived connections, for a transport that has only streams.
//
// Each connection carries datagrams in one direction, from the member that opened it. It begins
// with a greeting (wire::codec::encode_greeting()), which states the sender's address. The receiver
// cannot verify that address, just as it cannot verify the source of a UDP datagram. So it replies
// on a separate connection, and no attacker can divert a member's traffic by claiming its address.
//
// The receiving end is an ordinary accepted stream; see stream_set::keep().
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <span>
#include <vector>

#include "net/carrier.hpp"

namespace lifering::net {

/// The outgoing connections, at most one for each address. Use it only on the carrier's strand.
class datagram_pool final : public datagram_port {
 public:
  using clock = std::chrono::steady_clock;

  /// A further connection replaces the least recently used one.
  static constexpr std::size_t max_connections = 256;
  /// A connection that is not established yet can have several sockets. While there are this many,
  /// a further one uses only one socket, and a full pool replaces one of them instead of an
  /// established connection.
  static constexpr std::size_t many_connecting = 64;
  /// The bytes that one connection may queue. Further datagrams are dropped. The largest datagram
  /// and a greeting must fit.
  static constexpr std::size_t max_backlog = std::size_t{65} << 10;
  /// A connection is closed after it has been unused for this long.
  static constexpr std::chrono::minutes idle_timeout{5};

  /// `stall_timeout` is how long a connection may take to connect, to write, or to produce an ack.
  datagram_pool(carrier& network, carrier::settings with, std::chrono::milliseconds stall_timeout);

  /// Sets the first bytes of every connection, and closes the connections that began differently.
  void set_greeting(std::vector<std::uint8_t> greeting);

  void send(const endpoint& to, std::span<const std::uint8_t> bytes) override;
  void flush() override {}
  void receive_pending() override {}
  std::size_t queued() const noexcept override;

  /// Report that a ping was sent to `peer`, and that an ack has come from there. Only an ack shows
  /// that a connection works, because a proxy accepts bytes that it cannot deliver.
  void ping_sent(const endpoint& peer);
  void ack_received(const endpoint& peer);

  /// Reports that this thread has just been paused for `delay`. That time doesn't count towards the
  /// stall timeout, because completions and acks may be waiting unread.
  void postpone(clock::duration delay);

  /// Closes the connections that are stalled or idle, and drops their datagrams. The next datagram
  /// opens a new connection, which doesn't inherit TCP's retransmission backoff.
  void expire(clock::time_point now);

  void close();

 private:
  class pooled_connection;

  /// Returns a new connection that has begun to connect, or null if no socket could be opened.
  pooled_connection* connect(const endpoint& to);
  /// Closes the least recently used connection.
  void make_room(bool spares_established);

  carrier& carrier_;
  const carrier::settings settings_;
  const std::chrono::milliseconds stall_timeout_;
  std::vector<std::uint8_t> greeting_;
  std::map<endpoint, std::shared_ptr<pooled_connection>> connections_;
};

}  // namespace lifering::net
