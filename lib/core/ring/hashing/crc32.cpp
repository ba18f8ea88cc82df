// The portable CRC-32 with lookup tables (slicing-by-8), and the choice of the fastest
// implementation.
#include "ring/hashing/crc32.hpp"

#include <algorithm>
#include <array>
#include <lifering/ring/hash.hpp>

#include "ring/hashing/crc32_table.hpp"

namespace lifering::ring_detail {

namespace {

std::uint32_t table_crc(std::uint32_t crc, const char* bytes, std::size_t size) {
  const auto& t = crc32_tables;
  std::uint32_t state = ~crc;
  for (; size >= 8; size -= 8, bytes += 8) {
    const std::uint32_t low = load_little_endian<std::uint32_t>(bytes) ^ state;
    const std::uint32_t high = load_little_endian<std::uint32_t>(bytes + 4);
    state = t[7][low & 0xff] ^ t[6][(low >> 8) & 0xff] ^ t[5][(low >> 16) & 0xff] ^
            t[4][low >> 24] ^ t[3][high & 0xff] ^ t[2][(high >> 8) & 0xff] ^
            t[1][(high >> 16) & 0xff] ^ t[0][high >> 24];
  }
  for (; size > 0; --size, ++bytes) {
    state = crc32_byte(state, static_cast<unsigned char>(*bytes));
  }
  return ~state;
}

std::uint32_t table_crc_of_key(std::string_view key) {
  return table_crc(0, key.data(), key.size());
}

void table_crc_of_keys(const std::string_view* keys, std::size_t count, std::uint32_t* crcs) {
  std::transform(keys, keys + count, crcs, table_crc_of_key);
}

}  // namespace

constinit const crc32_implementation crc32_sliced{
    "sliced", table_crc, table_crc_of_key, table_crc_of_keys, []() noexcept { return true; }};

std::span<const crc32_implementation> crc32_implementations() noexcept {
  static const std::array implementations {
#if defined(__x86_64__)
    crc32_x86,
#elif defined(__aarch64__)
    crc32_arm,
#endif
        crc32_sliced
  };
  return implementations;
}

const crc32_implementation& crc32_best() noexcept {
  static const crc32_implementation best = *std::ranges::find_if(
      crc32_implementations(), [](const crc32_implementation& each) { return each.supported(); });
  return best;
}

}  // namespace lifering::ring_detail

namespace lifering {

std::uint32_t crc32(std::string_view bytes) noexcept {
  return ring_detail::crc32_best().hash(bytes);
}

std::uint32_t crc32_append(std::uint32_t crc, std::string_view bytes) noexcept {
  return ring_detail::crc32_best().run(crc, bytes.data(), bytes.size());
}

}  // namespace lifering
