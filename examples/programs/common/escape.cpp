#include "common/escape.hpp"

namespace programs {

std::string escape(std::string_view bytes, escaping which) {
  constexpr std::string_view digits = "0123456789abcdef";
  std::string result;
  for (const char c : bytes) {
    const auto byte = static_cast<unsigned char>(c);
    // The control characters U+0080 to U+009F are 0xc2 and a second byte in UTF-8.
    const bool ends_control = result.ends_with('\xc2') && byte >= 0x80 && byte < 0xa0;
    if (ends_control) result.pop_back();
    const bool is_control = ends_control || byte < 0x20 || byte == 0x7f;
    if (is_control || (which == escaping::reversible && (c == ' ' || c == '\\' || byte > 0x7f))) {
      result += {'\\', 'x', digits[byte / 16], digits[byte % 16]};
    } else {
      result += c;
    }
  }
  return result;
}

}  // namespace programs
