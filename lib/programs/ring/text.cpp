#include "text.hpp"

#include <charconv>

namespace ring_tool {

std::string to_hex(std::string_view bytes) {
  constexpr std::string_view digits = "0123456789abcdef";
  std::string text;
  for (const char c : bytes) {
    const auto value = static_cast<unsigned char>(c);
    text += {digits[value / 16], digits[value % 16]};
  }
  return text;
}

std::optional<std::string> from_hex(std::string_view text) {
  std::string bytes;
  for (std::size_t i = 0; i < text.size(); i += 2) {
    const std::string_view digits = text.substr(i, 2);
    unsigned value = 0;
    const char* const end = std::from_chars(&digits[0], &digits[0] + digits.size(), value, 16).ptr;
    if (end - &digits[0] != 2) return std::nullopt;
    bytes += static_cast<char>(value);
  }
  return bytes;
}

}  // namespace ring_tool
