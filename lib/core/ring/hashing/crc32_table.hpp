// The lookup tables of the portable CRC-32, computed at compile time, and small helpers that the
// hardware implementations use too.
#pragma once

#include <array>
#include <bit>
#include <cstdint>
#include <cstring>

namespace lifering::ring_detail {

/// The polynomial 04C11DB7 with its bits reversed, because this CRC processes the lowest bit of
/// each byte first.
inline constexpr std::uint32_t crc32_polynomial = 0xedb8'8320U;

/// tables[0] advances a CRC by one byte; tables[k] by that byte and k zero bytes, so that eight
/// bytes can be looked up independently (Kounavis and Berry, 2005).
inline constexpr auto crc32_tables = [] {
  std::array<std::array<std::uint32_t, 256>, 8> tables{};
  for (std::uint32_t byte = 0; byte < 256; ++byte) {
    std::uint32_t crc = byte;
    for (int bit = 0; bit < 8; ++bit) {
      crc = (crc >> 1) ^ ((crc & 1) != 0 ? crc32_polynomial : 0);
    }
    tables[0][byte] = crc;
  }
  for (std::size_t k = 1; k < 8; ++k) {
    for (std::size_t byte = 0; byte < 256; ++byte) {
      const std::uint32_t before = tables[k - 1][byte];
      tables[k][byte] = (before >> 8) ^ tables[0][before & 0xff];
    }
  }
  return tables;
}();

/// Feeds one byte into a running CRC. CRC-32 keeps its running value with all bits inverted, and so
/// do the argument and the result.
constexpr std::uint32_t crc32_byte(std::uint32_t state, unsigned char byte) noexcept {
  return (state >> 8) ^ crc32_tables[0][(state ^ byte) & 0xff];
}

/// Loads a little-endian number from an address that need not be aligned.
template <class Word>
inline Word load_little_endian(const char* bytes) noexcept {
  Word word;
  std::memcpy(&word, bytes, sizeof word);
  if constexpr (std::endian::native == std::endian::big) {
    if constexpr (sizeof(Word) == 8) {
      word = __builtin_bswap64(word);
    } else {
      static_assert(sizeof(Word) == 4);
      word = __builtin_bswap32(word);
    }
  }
  return word;
}

}  // namespace lifering::ring_detail
