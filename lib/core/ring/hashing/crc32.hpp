// The implementations of CRC-32 (IEEE). Each can be called directly, so that tests can compare them
// with each other. `lifering::crc32` uses the fastest one that the CPU supports.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string_view>

namespace lifering::ring_detail {

/// Continues a CRC with `size` more bytes. `crc` is the CRC of the preceding bytes, or 0 at the
/// start.
using crc32_function = std::uint32_t (*)(std::uint32_t crc, const char* bytes, std::size_t size);

/// Computes the CRC of each of `count` keys, so that looking up many keys needs only one indirect
/// call.
using crc32_many_function = void (*)(const std::string_view* keys, std::size_t count,
                                     std::uint32_t* crcs);

struct crc32_implementation {
  const char* name;
  crc32_function run;                           ///< Continues a CRC with more bytes.
  std::uint32_t (*hash)(std::string_view key);  ///< The CRC of one whole key.
  crc32_many_function run_many;
  bool (*supported)() noexcept;
};

/// All implementations compiled in, the best one first; the last is portable and always supported.
std::span<const crc32_implementation> crc32_implementations() noexcept;

/// The fastest implementation that this CPU supports. It is chosen at the first call.
const crc32_implementation& crc32_best() noexcept;

// crc32_x86 and crc32_arm are defined only on their own architecture.
extern const crc32_implementation crc32_x86;
extern const crc32_implementation crc32_arm;
extern const crc32_implementation crc32_sliced;  ///< The portable slicing-by-8 algorithm.

}  // namespace lifering::ring_detail
