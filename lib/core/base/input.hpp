// Reads text as people type or save it. Flags, variables, files and the control API all use these
// functions. A returned view points into the argument, so no copy of a secret is made.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/error.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lifering::base {

// Values.

/// Removes surrounding white space, no-break and zero-width spaces, and byte order marks.
std::string_view trimmed(std::string_view text) noexcept;

/// Converts ASCII letters only, whatever the locale.
std::string lower_case(std::string_view text);

/// Reads true, yes, on or 1, or their opposites, in any letter case.
std::optional<bool> parse_switch(std::string_view text);

/// Decodes the \xHH that escaped() writes. Fails if a backslash begins anything else.
std::optional<std::string> unescaped(std::string_view text);

/// Whether the text begins with a straight or typographic quotation mark.
bool begins_with_quote(std::string_view text) noexcept;

/// Whether the text contains ${NAME}, $(NAME), {{ NAME }}, or $NAME in capitals.
bool has_unexpanded_variable(std::string_view text) noexcept;

// Lists.

/// The most seeds, and the most networks of an allow list.
inline constexpr std::size_t max_list_items = 16384;

/// Whether the text looks like a list that a template has printed, such as [a], [a b] or ('a',). An
/// IPv6 address in brackets does not.
bool is_bracketed_list(std::string_view text) noexcept;

/// Splits the text at each of the separators, and trims the fields. Returns at least one.
std::vector<std::string_view> fields_of(std::string_view text, std::string_view separators);

/// The fields that are not empty.
std::vector<std::string_view> list_items(std::string_view text,
                                         std::string_view separators = ", \t\r\n");

// Quantities, such as "30s", "1m30s", "0.5 h" or "512Mi". A number without a unit counts in
// `plain_unit`. Fractions of a millisecond or a byte are rounded up.

std::optional<std::chrono::milliseconds> parse_duration(std::string_view text,
                                                        std::chrono::milliseconds plain_unit);

/// Rejects "M" and "MB", which mean 10^6 in Kubernetes, but 2^20 in memcached and Docker.
std::optional<std::uint64_t> parse_bytes(std::string_view text, std::uint64_t plain_unit);

// Lines and files.

/// Splits text into lines, also if it arrives in pieces. Removes the line ends and a leading byte
/// order mark, and nothing else.
class line_reader {
 public:
  /// Pass "\n" if a carriage return without a line feed must not end a line.
  explicit line_reader(std::string_view line_ends = "\r\n") : line_ends_(line_ends) {}

  /// Removes the first line from `text`. If `is_complete` is false, an unfinished line stays there.
  std::optional<std::string_view> take(std::string_view& text, bool is_complete = true) noexcept;

  /// As take(), but trims the line, and skips empty lines and those that begin with `#`.
  std::optional<std::string_view> take_entry(std::string_view& text) noexcept;

  /// The number of the line that was taken last, from 1.
  std::size_t number() const noexcept { return number_; }

 private:
  std::string_view line_ends_;
  std::size_t number_ = 0;
  bool follows_carriage_return_ = false;
};

/// An error that names `path` if the file's text begins with the byte order mark of UTF-16.
std::optional<problem> check_encoding(const std::string& path, std::string_view text);

/// Reads a whole file of at most `max_size` bytes, and checks its encoding. Errors name the path.
result<std::string> read_text_file(const std::string& path, std::size_t max_size);

/// The size limits, in bytes, of a file with a control token, and of one with a store's
/// credentials.
inline constexpr std::size_t max_token_file = 4096;
inline constexpr std::size_t max_credentials_file = 65536;

/// The bearer token in a file's or a variable's text. An error never shows the text.
result<std::string> parse_bearer_token(std::string_view text);

}  // namespace lifering::base
