// Recorded bytes are written in hexadecimal.
#pragma once

#include <cstddef>
#include <string>

namespace lifering_test {

/// Two digits make a byte. Blanks between the bytes are skipped.
inline std::string bytes_from_hex(std::string digits) {
  std::erase(digits, ' ');
  std::string bytes;
  for (std::size_t i = 0; i < digits.size(); i += 2)
    bytes += static_cast<char>(std::stoi(digits.substr(i, 2), nullptr, 16));
  return bytes;
}

}  // namespace lifering_test
