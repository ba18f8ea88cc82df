// Escapes and hexadecimal digits.
#include "text.hpp"

#include <charconv>

namespace ring_tool {

namespace {

/// The byte for which the first two characters of the text stand.
std::optional<char> byte(std::string_view text) {
  unsigned value = 0;
  if (text.size() < 2 || std::from_chars(&text[0], &text[0] + 2, value, 16).ptr != &text[0] + 2)
    return std::nullopt;
  return static_cast<char>(value);
}

}  // namespace

std::optional<std::string> unescape(std::string_view text) {
  std::string bytes;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '\\') {
      bytes += text[i];
      continue;
    }
    const auto value = text.substr(i).starts_with("\\x") ? byte(text.substr(i + 2)) : std::nullopt;
    if (!value) {
      return std::nullopt;
    }
    bytes += *value;
    i += 3;
  }
  return bytes;
}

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
    const auto value = byte(text.substr(i));
    if (!value) {
      return std::nullopt;
    }
    bytes += *value;
  }
  return bytes;
}

std::string in_xml(std::string_view text) {
  std::string result;
  for (const char c : text) {
    if (c == '<' || c == '&') {
      result += c == '<' ? "&lt;" : "&amp;";
    } else {
      result += c;
    }
  }
  return result;
}

}  // namespace ring_tool
