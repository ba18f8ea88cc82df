// The hash functions that turn keys into tokens. Peers must agree on their results, so these are
// the same on every machine and will never change in a later version of lifering.
#pragma once

#include <cstdint>
#include <lifering/detail/config.hpp>
#include <string_view>

namespace lifering {

/// CRC-32 as in IEEE 802.3, zlib, gzip and PNG (polynomial 04C11DB7, reflected). The CRC of
/// "123456789" is 0xcbf43926, and that of the empty string is 0.
///
/// The fastest implementation for the processor is chosen once, at run time: carry-less
/// multiplication on x86-64, the CRC instructions on ARMv8, and lookup tables elsewhere. (The
/// `crc32` instruction of SSE4.2 can't be used, because it has another polynomial.) All
/// implementations give the same results, and none reads outside the given bytes.
///
/// May be called from any thread. It never waits and allocates nothing.
LIFERING_API std::uint32_t crc32(std::string_view bytes) noexcept;

/// Continues a CRC with more bytes: `crc32_append(crc32(a), b) == crc32(a + b)`.
LIFERING_API std::uint32_t crc32_append(std::uint32_t crc, std::string_view bytes) noexcept;

/// Scrambles a 32-bit value, so that every bit of the result depends on every bit of the input.
/// Different inputs always give different results. This is the finalizer of MurmurHash3 (Appleby).
///
/// The placements `mixed` and `slots` apply it to the CRC-32; `classic` does not. It is needed
/// because CRC-32 is linear: nodes whose names have equal length get the same pattern of points,
/// only shifted, which makes their shares uneven however many points they have.
constexpr std::uint32_t mix32(std::uint32_t value) noexcept {
  value ^= value >> 16;
  value *= 0x85eb'ca6bU;
  value ^= value >> 13;
  value *= 0xc2b2'ae35U;
  value ^= value >> 16;
  return value;
}

}  // namespace lifering
