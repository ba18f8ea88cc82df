// Unsigned integers of 1 to 8 bytes, written and read in the same way on every machine. `Bytes` is
// any container or view of char or std::uint8_t.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>

namespace lifering::base {

/// Appends the lowest `size` bytes of the number, the most significant first.
template <class Bytes>
constexpr void append_big_endian(Bytes& to, std::uint64_t number, std::size_t size) {
  to.resize(to.size() + size);  // That is faster than one push_back() for each byte.
  for (auto byte = to.rbegin(); size-- > 0; number >>= 8)
    *byte++ = static_cast<typename Bytes::value_type>(number);
}

/// Appends the lowest `size` bytes of the number, the least significant first.
inline void append_little_endian(std::string& to, std::uint64_t number, std::size_t size) {
  std::array<char, sizeof number> bytes{};  // One append is faster than one for each byte.
  for (std::size_t i = 0; i < bytes.size(); ++i)
    bytes[i] = static_cast<char>(number >> (8 * i));
  to.append(bytes.data(), size);
}

/// Reads all the bytes as one number, the most significant byte first.
template <class Bytes>
constexpr std::uint64_t read_big_endian(const Bytes& bytes) noexcept {
  std::uint64_t number = 0;
  for (const auto byte : bytes)
    number = number << 8 | static_cast<std::uint8_t>(byte);
  return number;
}

/// Reads all the bytes as one number, the least significant byte first.
template <class Bytes>
constexpr std::uint64_t read_little_endian(const Bytes& bytes) noexcept {
  std::uint64_t number = 0;
  for (std::size_t i = bytes.size(); i-- > 0;)
    number = number << 8 | static_cast<std::uint8_t>(bytes[i]);
  return number;
}

}  // namespace lifering::base
