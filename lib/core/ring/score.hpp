// The scores with which nodes compete for segments in the placement `slots`. They are computed with
// integers only, so that they are the same on every machine.
//
// Weighted rendezvous hashing (Schindelhauer and Schomaker 2005) draws a pseudo-random number u in
// [0, 1) for each pair of node and segment, and gives the segment to the node with the smallest
// score -log(1 - u) / weight. Such scores are exponentially distributed, so each node's chance to
// have the smallest is proportional to its weight.
//
// Unlike in that paper, a node's draws are not independent of each other. Each node shuffles the
// segments with its own permutation. A segment's position in that order is its rank, and u =
// (rank + fraction) / number of segments, where the pseudo-random fraction only breaks ties. This
// has two advantages:
//   - By inverting its permutation, a node can list the segments for which its scores are lowest. A
//     build thus takes a few steps for each segment, instead of one for each node and segment.
//   - Every node has exactly one segment of each rank, which halves the variance of the shares.
#pragma once

#include <array>
#include <bit>
#include <cstdint>

#include "base/wide.hpp"
#include "ring/hashing/mix64.hpp"

namespace lifering::ring_detail {

/// A node's order of the segments: a pseudo-random permutation of the numbers below 2^bits,
/// selected by a key. It alternates multiplications, which mix low bits into high ones, with right
/// shifts, which mix high bits into low ones. Each of these steps can be inverted.
class permutation {
 public:
  permutation() = default;
  explicit constexpr permutation(std::uint64_t key) noexcept {
    const auto draw = [&key] { return static_cast<std::uint32_t>(mix64(++key) >> 32); };
    flips = draw();
    for (auto& multiplier : multipliers) {
      multiplier = draw() | 1;  // Odd numbers have an inverse modulo a power of two.
    }
    offset = draw();
    salt = draw();
  }

  /// Adapts the permutation to 2^bits segments. Each multiplier is moved into the middle half of
  /// the range from 0 to 2^bits, because one that is close to either end would mix the bits poorly.
  constexpr permutation with_bits(unsigned bits) const noexcept {
    permutation result = *this;
    for (auto& multiplier : result.multipliers) {
      const std::uint32_t quarter = std::uint32_t{1} << (bits - 2);
      multiplier =
          (multiplier & (quarter - 1)) + ((multiplier & quarter) != 0 ? quarter : 2 * quarter);
    }
    return result;
  }

  /// Returns a segment's rank, which is its position in this shuffled order. The permutation must
  /// be the result of with_bits() with the same `bits`.
  constexpr std::uint32_t rank(std::uint32_t segment, unsigned bits) const noexcept {
    apply(segment, bits);
    return segment;
  }

  /// Replaces the segment `x` by its rank. `x` may also be a vector of segments.
  __attribute__((always_inline)) constexpr void apply(auto& x, unsigned bits) const noexcept {
    const std::uint32_t mask = (std::uint32_t{1} << bits) - 1;
    const unsigned half_bits = (bits + 1) / 2;
    x = ((x ^ flips) * multipliers[0]) & mask;
    x ^= x >> half_bits;
    x = (x * multipliers[1]) & mask;
    x ^= x >> half_bits;
    x = (x * multipliers[2] + offset) & mask;
  }

  std::uint32_t flips = 0;  ///< The bits of a segment's number that the first step inverts.
  std::array<std::uint32_t, 3> multipliers{};
  std::uint32_t offset = 0;  ///< What the permutation's last step adds.
  std::uint32_t salt = 0;    ///< Seeds the tie-breaker that draw_of() appends to a rank.
};

/// The inverse of a permutation, which gives the segment that has a given rank.
class inverse_permutation {
 public:
  explicit constexpr inverse_permutation(const permutation& forward) noexcept : forward_(forward) {
    for (std::size_t i = 0; i < inverses_.size(); ++i) {
      const std::uint32_t m = forward.multipliers[i];
      // Newton's method for the inverse modulo 2^32. An odd number is its own inverse in the lowest
      // three bits, and each step doubles the number of correct bits.
      std::uint32_t inverse = m;
      for (int step = 0; step < 4; ++step) {
        inverse *= 2 - m * inverse;
      }
      inverses_[i] = inverse;
    }
  }

  /// Replaces the rank `x` by the segment that has this rank. `x` may also be a vector of ranks.
  __attribute__((always_inline)) constexpr void apply(auto& x, unsigned bits) const noexcept {
    const std::uint32_t mask = (std::uint32_t{1} << bits) - 1;
    const unsigned half_bits = (bits + 1) / 2;
    x = ((x - forward_.offset) * inverses_[2]) & mask;
    // This step is its own inverse, because it shifts by at least half of the bits.
    x ^= x >> half_bits;
    x = (x * inverses_[1]) & mask;
    x ^= x >> half_bits;
    x = ((x * inverses_[0]) ^ forward_.flips) & mask;
  }

 private:
  permutation forward_;                      ///< The permutation that this one undoes.
  std::array<std::uint32_t, 3> inverses_{};  ///< The inverses of its multipliers, modulo 2^32.
};

/// Logarithms are fixed-point numbers with this many bits after the binary point.
inline constexpr unsigned log_fraction_bits = 40;

namespace log_detail {

/// The logarithm table has 2^index_bits intervals.
inline constexpr unsigned index_bits = 10;

// log2(1 + i / 1024) for i from 0 to 1024, rounded down. Each squaring of the argument yields one
// more bit of the logarithm.
inline constexpr auto table = [] {
  std::array<std::uint64_t, (1U << index_bits) + 1> result{};
  for (std::uint64_t i = 0; i < (1U << index_bits); ++i) {
    // The number whose logarithm we want, 1 + i / 1024, in fixed point with 31 fraction bits.
    std::uint64_t x = ((1U << index_bits) + i) << (31 - index_bits);
    std::uint64_t log = 0;
    for (unsigned done = 0; done < log_fraction_bits; ++done) {
      x = (x * x) >> 31;
      const std::uint64_t bit = x >> 32;  // Whether the square is 2 or more.
      x >>= bit;
      log = (log << 1) | bit;
    }
    result[i] = log;
  }
  result[1U << index_bits] = std::uint64_t{1} << log_fraction_bits;
  return result;
}();

}  // namespace log_detail

/// Turns a uniformly distributed number into an exponentially distributed one. It computes
/// -log2(1 - draw / 2^bits) in fixed point, by linear interpolation in the table above. `draw` must
/// be below 2^bits, and `bits` at most 58. A larger draw never gives a smaller result.
constexpr std::uint64_t exponential(std::uint64_t draw, unsigned bits) noexcept {
  using log_detail::index_bits;
  using log_detail::table;
  const std::uint64_t complement = (std::uint64_t{1} << bits) - draw;
  const auto exponent = static_cast<unsigned>(std::bit_width(complement)) - 1;
  // The bits of `complement` that follow its leading one, aligned to the left.
  const std::uint64_t mantissa = exponent == 0 ? 0 : complement << (64 - exponent);
  const std::uint64_t index = mantissa >> (64 - index_bits);
  // How far the argument lies between table[index] and the next entry, as a 32-bit fraction.
  const std::uint64_t interpolant = (mantissa << index_bits) >> 32;
  const std::uint64_t step = table[index + 1] - table[index];
  const std::uint64_t log =
      (std::uint64_t{exponent} << log_fraction_bits) + table[index] + ((step * interpolant) >> 32);
  return (std::uint64_t{bits} << log_fraction_bits) - log;
}

/// The number of pseudo-random bits that draw_of() appends to a rank, to break ties between nodes.
inline constexpr unsigned fraction_bits = 32;

/// Returns the pseudo-random number (the "draw") from which a node's score for a segment is
/// computed. Its upper bits are the segment's position in the node's shuffled order, and its lower
/// 32 bits are a hash that breaks ties.
constexpr std::uint64_t draw_of(const permutation& order, std::uint32_t segment,
                                unsigned bits) noexcept {
  std::uint32_t x = (segment ^ order.salt) * 0x9e37'79b1U;
  x = (x ^ (x >> 15) ^ order.flips) * 0x85eb'ca6bU;
  x ^= x >> 13;
  return (std::uint64_t{order.rank(segment, bits)} << fraction_bits) | x;
}

/// 2^64 / weight. Multiplying by this is faster than dividing by the weight.
constexpr std::uint64_t reciprocal_of(std::uint32_t thousandths) noexcept {
  return ~std::uint64_t{0} / thousandths;
}

/// Computes a node's score, -log2(1 - u) / weight, where u is `draw` scaled to [0, 1) and
/// `reciprocal` is reciprocal_of(weight). The lowest score wins. A larger draw never gives a lower
/// score.
constexpr std::uint64_t score_of(std::uint64_t draw, unsigned bits,
                                 std::uint64_t reciprocal) noexcept {
  // The logarithm has 6 bits before the binary point and 40 after it. Shifting it left by 17 bits
  // uses the rest of the word, so that the division by a large weight loses little precision.
  const std::uint64_t logarithm = exponential(draw, bits + fraction_bits) << 17;
  return base::multiply(logarithm, reciprocal).high;
}

}  // namespace lifering::ring_detail
