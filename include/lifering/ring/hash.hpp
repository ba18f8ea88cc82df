// The ring's hash functions. Their results are the same on every machine, and will never change.
#pragma once

#include <cstdint>
#include <lifering/detail/config.hpp>
#include <string_view>

namespace lifering {

/// CRC-32 as in IEEE 802.3 and zlib: "123456789" gives 0xcbf43926. Uses hardware acceleration on
/// x86-64 and ARMv8. Thread-safe.
LIFERING_API std::uint32_t crc32(std::string_view bytes) noexcept;

/// Continues a CRC with more bytes: `crc32_append(crc32(a), b) == crc32(a + b)`.
LIFERING_API std::uint32_t crc32_append(std::uint32_t crc, std::string_view bytes) noexcept;

/// MurmurHash3's finalizer, a bijection in which every input bit affects every output bit. The
/// placements `mixed` and `slots` apply it, because CRC-32 alone spreads similar names unevenly.
constexpr std::uint32_t mix32(std::uint32_t value) noexcept {
  value ^= value >> 16;
  value *= 0x85eb'ca6bU;
  value ^= value >> 13;
  value *= 0xc2b2'ae35U;
  value ^= value >> 16;
  return value;
}

}  // namespace lifering
