#include "base/text.hpp"

#include <algorithm>
#include <array>
#include <bit>
#include <vector>

#include "base/json_text.hpp"
#include "internal/without_keys.hpp"

namespace lifering::base {
namespace {

constexpr std::size_t max_shown = 64;  ///< Quoted texts are cut after this many bytes.

struct character {
  char32_t code;
  std::size_t size;  ///< In bytes, or 0 if the text doesn't begin with valid UTF-8.
};

character first_character(std::string_view text) {
  const auto lead = static_cast<unsigned char>(text.front());
  const auto size = static_cast<std::size_t>(std::countl_one(lead));
  if (size == 0) return {lead, 1};
  if (size == 1 || size > std::min<std::size_t>(4, text.size())) return {lead, 0};
  char32_t code = lead & (0x7fU >> size);
  for (const char each : text.substr(1, size - 1)) {
    if ((each & 0xc0) != 0x80) return {lead, 0};
    code = code << 6U | (static_cast<unsigned char>(each) & 0x3fU);
  }
  constexpr std::array<char32_t, 3> lowest{0x80, 0x800, 0x10000};  // For 2, 3 and 4 bytes.
  const bool is_surrogate = code >= 0xd800 && code <= 0xdfff;
  if (code < lowest[size - 2] || code > 0x10ffff || is_surrogate) return {lead, 0};
  return {code, size};
}

/// Includes the characters that end a line or reverse the direction of the text after them.
bool is_control(char32_t code) {
  return code < 0x20 || (code >= 0x7f && code < 0xa0) || (code >= 0x2028 && code <= 0x202e) ||
         (code >= 0x2066 && code <= 0x2069);
}

/// \xHH or \uHHHH.
std::string escape_sequence(char32_t code, bool is_short) {
  std::string text = is_short ? "\\x" : "\\u";
  for (int shift = is_short ? 4 : 12; shift >= 0; shift -= 4)
    text += "0123456789abcdef"[(code >> shift) & 15U];
  return text;
}

/// Escapes control characters, the ASCII characters of `also`, and bytes that are not UTF-8.
std::string readable(std::string_view text, std::string_view also = {}, bool is_json = false) {
  std::string result;
  result.reserve(text.size());
  while (!text.empty()) {
    const auto [code, size] = first_character(text);
    if (size == 0 || is_control(code) || also.find(text.front()) != also.npos) {
      result += escape_sequence(code, code <= 0xff && !is_json);
    } else {
      result += text.substr(0, size);
    }
    text.remove_prefix(std::max<std::size_t>(size, 1));
  }
  return result;
}

}  // namespace

std::string escaped(std::string_view text, std::string_view also) {
  std::string result;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    const bool is_kept = byte >= ' ' && byte <= '~' && also.find(c) == also.npos;
    result += is_kept ? std::string(1, c) : escape_sequence(byte, true);
  }
  return result;
}

std::string quoted_start(std::string_view text) {
  std::size_t end = std::min(max_shown, text.size());
  while (end < text.size() && end > max_shown - 3 && (text[end] & 0xc0) == 0x80)
    --end;  // Don't cut within a character.
  return '"' + readable(text.substr(0, end), "\"\\") + (end < text.size() ? "...\"" : "\"");
}

std::string quoted(std::string_view text) {
  auto result = quoted_start(text);
  if (text.size() > max_shown) result += " (" + std::to_string(text.size()) + " bytes)";
  return result;
}

std::string quoted_path(std::string_view path) {
  return base::quoted(detail::without_keys(std::string(path)));
}

std::string in_one_line(std::string_view text) {
  return readable(text);
}

std::string with_json_controls_escaped(std::string_view json) {
  const bool is_ascii = std::ranges::all_of(json, [](char c) { return c >= ' ' && c <= '~'; });
  return is_ascii ? std::string(json) : readable(json, {}, /*is_json=*/true);
}

std::string with_noun(std::uint64_t count, const std::string& noun) {
  return std::to_string(count) + ' ' + noun + (count == 1 ? "" : "s");
}

std::string list(std::span<const std::string> items) {
  const auto shown = std::min<std::size_t>(items.size(), 10);
  std::string text;
  for (std::size_t i = 0; i < shown; ++i)
    text += (i == 0 ? "" : i + 1 == items.size() ? " and " : ", ") + items[i];
  if (shown < items.size()) text += " and " + std::to_string(items.size() - shown) + " more";
  return text;
}

std::string quoted_name(std::string_view name) {
  constexpr std::size_t max_name = 255;
  return name.size() > max_name ? base::quoted(name) : '"' + in_one_line(name) + '"';
}

std::string name_list(std::span<const std::string> names) {
  std::vector<std::string> quoted_names;
  for (const std::string& name : names)
    quoted_names.push_back(quoted_name(name));
  return list(quoted_names);
}

}  // namespace lifering::base
