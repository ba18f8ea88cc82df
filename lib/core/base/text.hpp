// Makes untrusted bytes, such as the names of peers, safe to show in error messages and logs.
#pragma once

#include <charconv>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>

namespace lifering::base {

/// Returns the text with \xHH in place of every byte that is not printable ASCII or occurs in
/// `also`.
std::string escaped(std::string_view text, std::string_view also);

/// The text, escaped and in double quotes. A text of more than 64 bytes is cut there, and its full
/// length follows in parentheses.
std::string quoted(std::string_view text);

/// Like quoted(), for a file path. If the user has passed an encryption key instead of a path by
/// mistake, the key is hidden.
std::string quoted_path(std::string_view path);

/// As quoted(), but without the length after a text that was cut.
std::string quoted_start(std::string_view text);

/// The text with control characters, such as line breaks, written as \xHH. UTF-8 stays readable.
std::string in_one_line(std::string_view text);

/// As in `1 key` or `2 keys`.
std::string with_noun(std::uint64_t count, const std::string& noun);

/// Lists items as in `a, b and c`. After ten items it only says how many more there are.
std::string list(std::span<const std::string> items);

/// A name in double quotes, in one line. It is cut only if no member can have such a long name.
std::string quoted_name(std::string_view name);

/// Like list(), but quotes each name.
std::string name_list(std::span<const std::string> names);

/// Reads a decimal number. Fails if the text has anything else, or the number doesn't fit the type.
template <class Number>
bool parse_number(std::string_view text, Number& value) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  return error == std::errc{} && end == text.data() + text.size();
}

}  // namespace lifering::base
