// Percent-encoding, which makes arbitrary bytes safe to use in a URL or an HTTP header.
#pragma once

#include <string>
#include <string_view>

namespace lifering::base {

/// The characters that need no encoding in a URL (RFC 3986, section 2.3).
inline constexpr std::string_view unreserved_characters =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~";

inline bool is_unreserved(char byte) {
  return unreserved_characters.find(byte) != std::string_view::npos;
}

/// Returns the text with every byte written as %HH, except those for which `is_kept` is true.
inline std::string percent_encoded(std::string_view text, bool (*is_kept)(char) = is_unreserved) {
  constexpr std::string_view digits = "0123456789ABCDEF";
  std::string encoded;
  for (const char each : text) {
    const auto byte = static_cast<unsigned char>(each);
    if (is_kept(each)) {
      encoded += each;
    } else {
      encoded += {'%', digits[byte >> 4U], digits[byte & 15U]};
    }
  }
  return encoded;
}

}  // namespace lifering::base
