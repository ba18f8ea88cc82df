// Any bytes as a part of a URL, or as a token of an HTTP header.
#pragma once

#include <string>
#include <string_view>

namespace lifering::base {

/// These need no encoding (RFC 3986, section 2.3).
inline constexpr std::string_view unreserved_characters =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~";

/// The text with each other byte written as %HH.
inline std::string percent_encoded(std::string_view text) {
  constexpr std::string_view digits = "0123456789ABCDEF";
  std::string encoded;
  for (const char each : text) {
    const auto byte = static_cast<unsigned char>(each);
    if (unreserved_characters.find(each) != std::string_view::npos) {
      encoded += each;
    } else {
      encoded += {'%', digits[byte >> 4U], digits[byte & 15U]};
    }
  }
  return encoded;
}

}  // namespace lifering::base
