// HAProxy's hash functions for keys: sdbm, djb2, wt6, and `none`, which reads the key as a number.
#include "compat/hashes/haproxy_hash.hpp"

#include <bit>
#include <charconv>
#include <lifering/ring/hash.hpp>
#include <limits>

namespace lifering::compat {

namespace {

/// Computes hash * Factor + byte for each byte. The hashes sdbm and djb2 differ only in `Start` and
/// `Factor`.
template <std::uint32_t Start, std::uint32_t Factor>
std::uint32_t multiplicative(std::string_view key) noexcept {
  std::uint32_t hash = Start;
  for (const char c : key) {
    hash = hash * Factor + static_cast<unsigned char>(c);
  }
  return hash;
}

/// Willy Tarreau's hash function wt6, whose rotations depend on the input.
std::uint32_t wt6(std::string_view key) noexcept {
  std::uint32_t h0 = 0xa53c'965a;
  std::uint32_t h1 = 0x5ca6'953a;
  std::uint32_t step0 = 6;
  std::uint32_t step1 = 18;
  for (const char c : key) {
    const std::uint32_t byte = static_cast<unsigned char>(c);
    h0 = ~(h0 ^ byte);
    h1 = ~(h1 + byte);
    const std::uint32_t rotated = std::rotl(h1, static_cast<int>(step0));
    h1 = std::rotl(h0, static_cast<int>(step1));
    h0 = rotated;
    const std::uint32_t steps = ((h0 >> 16) ^ h1) & 0xffff;
    step0 = steps & 0x1f;
    step1 = steps >> 11;
  }
  return h0 ^ h1;
}

/// Reads an optional sign and the leading digits of the key, as HAProxy's read_int64() does. A
/// number that overflows becomes the largest or the smallest value.
std::uint32_t leading_number(std::string_view key) noexcept {
  using limits = std::numeric_limits<std::int64_t>;
  if (key.starts_with('+') && !key.starts_with("+-")) key.remove_prefix(1);
  std::int64_t value = 0;
  const auto read = std::from_chars(key.data(), key.data() + key.size(), value);
  if (read.ec == std::errc::result_out_of_range)
    value = key.starts_with('-') ? limits::min() : limits::max();
  return static_cast<std::uint32_t>(value);
}

}  // namespace

std::uint32_t haproxy_hash(haproxy::hashes hash, std::string_view key) noexcept {
  switch (hash) {
    case haproxy::hashes::sdbm:
      return multiplicative<0, 65599>(key);
    case haproxy::hashes::djb2:
      return multiplicative<5381, 33>(key);
    case haproxy::hashes::wt6:
      return wt6(key);
    case haproxy::hashes::crc32:
      return crc32(key);
    case haproxy::hashes::none:
      break;
  }
  return leading_number(key);
}

}  // namespace lifering::compat
