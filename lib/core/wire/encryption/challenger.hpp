// Makes the challenges of the handshake (handshake.hpp), which are numbers that a peer must send
// back.
#pragma once

#include <array>
#include <cstdint>
#include <lifering/cluster/endpoint.hpp>
#include <string_view>

namespace lifering::wire {

/// Makes the challenges (unguessable numbers) that peers must echo. For datagrams, a challenge is a
/// keyed hash of the peer's name, epoch and address and of the current time period, like a TCP SYN
/// cookie. So we can check an echo without storing anything about the peer. Not thread-safe.
class challenger {
 public:
  challenger();
  ~challenger();
  challenger(const challenger&) = delete;
  challenger& operator=(const challenger&) = delete;

  /// The challenge for that peer in that time period. It is never 0.
  std::uint64_t challenge_for(std::string_view name, std::uint64_t epoch, const endpoint& address,
                              std::uint64_t period) const;

  /// Whether `echo` equals the peer's challenge for this time period or for the previous one.
  bool is_echo(std::uint64_t echo, std::string_view name, std::uint64_t epoch,
               const endpoint& address, std::uint64_t period) const;

  /// A random challenge for a stream. It is never 0.
  static std::uint64_t random_for_stream();

 private:
  std::array<std::uint8_t, 32> secret_{};  ///< The key of the hash that makes the challenges.
};

}  // namespace lifering::wire
