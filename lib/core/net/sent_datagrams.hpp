// Tells real ICMP errors from forged ones, as RFC 5927 does for TCP.
//
// An ICMP "port unreachable" is strong evidence that a member has crashed, but anybody can send
// one. A real one quotes the start of the datagram that caused it. An encrypted datagram has a
// random nonce there, which a host that hasn't seen the datagram can't guess. Without encryption
// the same check runs, but those bytes can be guessed.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <lifering/cluster/endpoint.hpp>
#include <span>

namespace lifering::net {

/// Remembers the destination and the first payload bytes of the datagrams that we sent last.
class sent_datagrams {
 public:
  /// How many sent datagrams are remembered. An ICMP error for an older datagram is ignored as
  /// possibly forged. If that peer has really crashed, a later probe finds out.
  static constexpr std::size_t capacity = 128;

  /// `header_size` is the length of the header that all our datagrams share. We skip it, because it
  /// doesn't tell one datagram from another.
  explicit sent_datagrams(std::size_t header_size) : header_size_(header_size) {}

  /// Whether the part of our datagram that an ICMP error quotes is long enough to be checked. RFC
  /// 792 allows quoting only the UDP header.
  bool can_check(std::span<const std::uint8_t> quote) const {
    return quote.size() >= header_size_ + sizeof(entry::start);
  }

  void add(const endpoint& to, std::span<const std::uint8_t> datagram) {
    if (can_check(datagram)) entries_[next_++ % capacity] = entry_for(to, datagram);
  }

  /// Whether we have recently sent `to` a datagram that begins like `quote`, the bytes that an ICMP
  /// error has returned to us.
  bool contains(const endpoint& to, std::span<const std::uint8_t> quote) const {
    return can_check(quote) && std::ranges::count(entries_, entry_for(to, quote)) > 0;
  }

 private:
  struct entry {
    endpoint to;
    std::array<std::uint8_t, 8> start{};  ///< The first bytes after the header.
    bool operator==(const entry&) const = default;
  };

  entry entry_for(const endpoint& to, std::span<const std::uint8_t> datagram) const {
    entry result{to};
    std::copy_n(datagram.subspan(header_size_).begin(), result.start.size(), result.start.begin());
    return result;
  }

  const std::size_t header_size_;
  std::array<entry, capacity> entries_{};
  std::size_t next_ = 0;  ///< Modulo `capacity`, the entry that add() overwrites next.
};

}  // namespace lifering::net
