// A small seeded random generator, the same on every platform and compiler: xoshiro256** by
// Blackman and Vigna, seeded through splitmix64. Not for secrets.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <span>
#include <utility>

namespace lifering::base {

class rng {
 public:
  explicit rng(std::uint64_t seed) noexcept;

  /// Returns 64 random bits.
  std::uint64_t next() noexcept;

  /// Returns a uniformly distributed number from 0 to `bound - 1`; `bound` must not be 0. It uses
  /// Lemire's method, which unlike `next() % bound` has no bias.
  std::uint64_t below(std::uint64_t bound) noexcept;

  /// True with probability numerator / denominator.
  bool chance(std::uint64_t numerator, std::uint64_t denominator) noexcept {
    return below(denominator) < numerator;
  }

  /// Shuffles by Fisher-Yates. We don't use std::shuffle, because its result differs between
  /// standard libraries, and a simulation must replay identically everywhere.
  template <class T>
  void shuffle(std::span<T> values) noexcept {
    for (std::size_t i = values.size(); i > 1; --i) {
      using std::swap;
      swap(values[i - 1], values[static_cast<std::size_t>(below(i))]);
    }
  }

 private:
  std::array<std::uint64_t, 4> state_;
};

}  // namespace lifering::base
