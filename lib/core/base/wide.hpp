// Multiplies 64-bit numbers to 128 bits. 32-bit machines have no built-in type for the result.
#pragma once

#include <compare>
#include <cstdint>

namespace lifering::base {

/// A 128-bit number with the value high * 2^64 + low.
struct wide {
  std::uint64_t high = 0;
  std::uint64_t low = 0;
  friend constexpr auto operator<=>(const wide&, const wide&) = default;
};

/// Computes a * b + plus without a 128-bit type, by multiplying the 32-bit halves.
constexpr wide multiply_halves(std::uint64_t a, std::uint64_t b, std::uint64_t plus = 0) noexcept {
  constexpr std::uint64_t mask = 0xffff'ffffU;
  // The two middle terms multiply a high half by a low half. None of these sums can overflow.
  const std::uint64_t lowest = (a & mask) * (b & mask) + (plus & mask);
  const std::uint64_t mid1 = (a >> 32) * (b & mask) + (lowest >> 32) + (plus >> 32);
  const std::uint64_t mid2 = (a & mask) * (b >> 32) + (mid1 & mask);
  return {(a >> 32) * (b >> 32) + (mid1 >> 32) + (mid2 >> 32), (mid2 << 32) | (lowest & mask)};
}

/// Computes a * b + plus. The result always fits into 128 bits.
constexpr wide multiply(std::uint64_t a, std::uint64_t b, std::uint64_t plus = 0) noexcept {
#if defined(__SIZEOF_INT128__)
  __extension__ using number = unsigned __int128;
  const number product = number{a} * b + plus;
  return {static_cast<std::uint64_t>(product >> 64), static_cast<std::uint64_t>(product)};
#else
  return multiply_halves(a, b, plus);
#endif
}

}  // namespace lifering::base
