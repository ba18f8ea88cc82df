#include "common/escape.hpp"

#include <algorithm>
#include <cctype>

namespace programs {

std::string escape(std::string_view bytes, escaping which) {
  constexpr std::string_view digits = "0123456789abcdef";
  std::string result;
  for (const char c : bytes) {
    const auto byte = static_cast<unsigned char>(c);
    // The control characters U+0080 to U+009F are 0xc2 and a second byte in UTF-8.
    const bool is_utf8_control = result.ends_with('\xc2') && byte >= 0x80 && byte < 0xa0;
    if (is_utf8_control) result.pop_back();
    const bool is_control = is_utf8_control || byte < 0x20 || byte == 0x7f;
    if (is_control || (which == escaping::reversible && (c == ' ' || c == '\\' || byte > 0x7f))) {
      result += {'\\', 'x', digits[byte / 16], digits[byte % 16]};
    } else {
      result += c;
    }
  }
  return result;
}

std::string shell_word(std::string_view text) {
  const auto is_plain = [](unsigned char c) {
    return std::isalnum(c) != 0 || std::string_view("._-:@%/").find(char(c)) != std::string::npos;
  };
  if (!text.empty() && std::ranges::all_of(text, is_plain)) return std::string(text);
  // Control characters can be shown only as \xHH, which a shell understands within $'...'.
  const bool has_controls = escape(text) != text;
  const auto inside = has_controls ? escape(text, escaping::reversible) : std::string(text);
  std::string word = has_controls ? "$'" : "'";
  for (const char c : inside)
    word += c != '\'' ? std::string(1, c) : has_controls ? "\\x27" : "'\\''";
  return word + '\'';
}

}  // namespace programs
