// Products of 64-bit numbers, whose 128 bits no 32-bit machine has a type for.
#pragma once

#include <compare>
#include <cstdint>

namespace lifering::base {

/// high * 2^64 + low.
struct wide {
  std::uint64_t high = 0;
  std::uint64_t low = 0;
  friend constexpr auto operator<=>(const wide&, const wide&) = default;
};

/// a * b + plus, from products of halves.
constexpr wide multiply_halves(std::uint64_t a, std::uint64_t b, std::uint64_t plus = 0) noexcept {
  constexpr std::uint64_t half = 0xffff'ffffU;
  // None of these sums can pass 2^64.
  const std::uint64_t lowest = (a & half) * (b & half) + (plus & half);
  const std::uint64_t left = (a >> 32) * (b & half) + (lowest >> 32) + (plus >> 32);
  const std::uint64_t right = (a & half) * (b >> 32) + (left & half);
  return {(a >> 32) * (b >> 32) + (left >> 32) + (right >> 32), (right << 32) | (lowest & half)};
}

/// a * b + plus, which always fits.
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
