// The command lines of memcached's text protocol.
#pragma once

#include <charconv>
#include <cstdint>
#include <string_view>

namespace memcache {

inline constexpr std::size_t key_max = 250;
inline constexpr std::size_t item_max = 1 << 20;

// clang-format off
enum class verb : std::uint8_t {
  get, gets, gat, gats,
  set, add, replace, append, prepend, cas,
  incr, decr, touch, erase,
  flush_all, version, verbosity, stats, quit, unknown
};
// clang-format on

/// Refers to the line that it was parsed from.
struct command {
  verb name = verb::unknown;
  std::string_view keys;  ///< Separated by spaces; several only for retrievals.
  std::uint32_t flags = 0;
  std::int32_t expiry = 0;   ///< Seconds from now up to 30 days, a Unix time beyond; 0 is never.
  std::uint32_t size = 0;    ///< Of the data block that follows a storage command.
  std::uint64_t number = 0;  ///< The unique of cas, or the delta of incr and decr.
  bool noreply = false;
  std::string_view error;  ///< The reply, if the line is invalid.

  bool only_reads() const { return name <= verb::gets; }
  bool retrieves() const { return name <= verb::gats; }
  bool stores() const { return name >= verb::set && name <= verb::cas; }
  bool has_key() const { return name <= verb::erase; }
};

/// `line` has no line feed.
command parse(std::string_view line);

/// Removes the first word and returns it; empty at the end.
std::string_view take_word(std::string_view& text);

/// Negative for an expiry in the past.
std::int64_t seconds_until(std::int32_t expiry);

bool parse_number(std::string_view word, auto& value) {
  const auto [end, error] = std::from_chars(word.data(), word.data() + word.size(), value);
  return error == std::errc() && end == word.data() + word.size();
}

}  // namespace memcache
