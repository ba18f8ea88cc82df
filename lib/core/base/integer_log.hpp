// Logarithms in integer arithmetic. All members must compute exactly the same results, and the
// floating-point functions of the C library differ between machines.
#pragma once

#include <bit>
#include <cstdint>

#include "base/wide.hpp"

namespace lifering::base {

/// log2(value) as a fixed-point number with 32 fraction bits, rounded down; `value` must be at
/// least 1. The fraction is found bit by bit: squaring the mantissa doubles its logarithm, so the
/// next bit is 1 exactly if the square is 2 or more.
constexpr std::uint64_t log2_q32(std::uint64_t value) noexcept {
  const auto whole = static_cast<unsigned>(std::bit_width(value)) - 1;
  std::uint64_t mantissa = value << (63 - whole);  // 63 fraction bits, in [1, 2)
  std::uint64_t result = std::uint64_t{whole} << 32;
  for (std::uint64_t bit = std::uint64_t{1} << 31; bit != 0; bit >>= 1) {
    const wide square = multiply(mantissa, mantissa);  // 126 fraction bits, in [1, 4)
    const bool is_two_or_more = square.high >> 63 != 0;
    if (is_two_or_more) result |= bit;
    mantissa = is_two_or_more ? square.high : (square.high << 1) | (square.low >> 63);
  }
  return result;
}

/// log2(value) as a fixed-point number with 16 fraction bits.
constexpr std::uint32_t log2_q16(std::uint64_t value) noexcept {
  return static_cast<std::uint32_t>(log2_q32(value) >> 16);
}

/// 1000 * log10(value), rounded down; `value` must be at least 1. If the exact result is just
/// barely less than an integer, it may be rounded up instead.
constexpr std::uint32_t log10_thousandths(std::uint64_t value) noexcept {
  // log10(x) is log2(x) * log10(2), and 1292913986 is log10(2) with 32 fraction bits. Both factors
  // are rounded down, so log10(1000) would come out as 2.999. Adding this small correction makes
  // the powers of ten up to 10^11 exact. For larger values, the result may be too small by 1.
  constexpr std::uint64_t rounding_correction = 64;
  return static_cast<std::uint32_t>(
      multiply(log2_q32(value) + rounding_correction, std::uint64_t{1000} * 1292913986u).high);
}

/// ceil(log10(value)) for value >= 1.
constexpr unsigned ceil_log10(std::uint64_t value) noexcept {
  unsigned digits = 0;
  for (std::uint64_t power = 1; power < value && digits < 20; power *= 10)
    ++digits;
  return digits;
}

/// ceil(log2(value)) for value >= 1.
constexpr unsigned ceil_log2(std::uint64_t value) noexcept {
  return static_cast<unsigned>(std::bit_width(value - 1));
}

}  // namespace lifering::base
