// The challenges of the handshake. Those for streams are odd and those for datagrams even, so that
// a frame can't be replayed as a datagram, nor a datagram as a frame.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <lifering/endpoint.hpp>
#include <string_view>

namespace lifering::wire {

/// Computes the challenge for an instance at an address as a keyed hash, like a SYN cookie: it
/// can't be guessed, and nothing is stored for unverified peers. Not thread-safe.
class challenger {
 public:
  challenger();
  ~challenger();
  challenger(const challenger&) = delete;
  challenger& operator=(const challenger&) = delete;

  /// The challenge for a datagram in that period of time: even, and never 0.
  std::uint64_t number_for(std::string_view name, std::uint64_t epoch, const endpoint& at,
                           std::uint64_t period) const;

  /// Whether `echo` is the challenge of this period or of the one before.
  bool is_echo(std::uint64_t echo, std::string_view name, std::uint64_t epoch, const endpoint& at,
               std::uint64_t period) const;

  /// A random, odd challenge for a stream.
  static std::uint64_t draw();

  static bool is_for_stream(std::uint64_t number) noexcept { return number % 2 == 1; }

 private:
  std::array<std::uint8_t, 32> secret_{};
};

}  // namespace lifering::wire
