// memcached's commands and their answers, whichever protocol the client speaks, and the form in
// which they travel between instances.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.hpp"
#include "base/text.hpp"

namespace memcache {

inline constexpr std::size_t key_max = 250;
inline constexpr std::size_t item_max = 1 << 20;

// clang-format off
enum class verb : std::uint8_t {
  get, gat,
  set, add, replace, append, prepend, cas,
  incr, decr, touch, erase,
  flush, stats, version, verbosity, noop, quit
};
// clang-format on

enum class outcome : std::uint8_t {
  done,
  not_found,
  exists,  ///< An add found an entry, or the entry's unique isn't the expected one.
  not_stored,
  not_a_number,
  no_memory,
  needs_room,   ///< Nothing was done, because the value exceeds `command::room`. No client sees it.
  needs_write,  ///< Nothing was done, because this get has to change the entry. No client sees it.
  failed,       ///< The cluster couldn't execute the command.

  // The command itself is wrong.
  too_large,
  unknown_command,
  bad_format,
  bad_expiry,
  bad_delta,
  bad_data,
  bad_flag,
  repeated_flag,
  bad_token,
  bad_mode,
  bad_key,
  opaque_too_long,
  line_too_long,
  last = line_too_long
};

/// What only the meta commands can ask for.
struct meta_options {
  bool sets_expiry = false;  ///< `command::expiry` applies to an entry that exists, too.
  /// The entry is marked as stale instead of being erased, or instead of a refusal because the
  /// given unique is too old.
  bool invalidates = false;
  bool compares = false;  ///< The entry's unique must be `command::unique`, even if that is 0.
  bool shows_old_expiry = false;    ///< A retrieval has asked for the lifetime before setting it.
  bool drops_value = false;         ///< The entry stays, with an empty value.
  bool peeks = false;               ///< The retrieval doesn't count as a use of the entry.
  bool wants_value = false;         ///< Otherwise the answer has only the value's size.
  std::int64_t created_expiry = 0;  ///< For an entry that the command `creates`.
  /// The client wins the right to recache an entry that expires before this. 0 is never.
  std::int64_t recache_expiry = 0;

  // The rest concerns the client's connection only.
  bool has_encoded_key = false;  ///< The client has sent the key in base64.
  std::string reply_flags{};     ///< The flags that the reply fills in, separated by spaces.
};

struct command {
  verb name = verb::noop;
  std::string key{};  ///< For `stats`, the group of figures.
  std::uint32_t flags = 0;
  std::int64_t expiry = 0;    ///< Seconds from now up to 30 days, a Unix time beyond; 0 is never.
  std::uint64_t unique = 0;   ///< What the entry's unique must be. Except with `cas`, 0 means any.
  std::uint64_t delta = 0;    ///< Of incr and decr.
  bool creates = false;       ///< Whether incr, decr and a meta get create a missing entry,
  std::uint64_t initial = 0;  ///< and with which value.
  std::uint32_t room = 0;     ///< The largest value for which the asking instance has memory.
  std::optional<meta_options> meta{};  ///< Only for a meta command.

  // The rest concerns the client's connection only.
  std::uint64_t data_size = 0;      ///< Bytes that follow the command on the connection.
  outcome refusal = outcome::done;  ///< Anything else is the answer to a wrong command.
  bool quiet = false;
  bool shows_unique = false;  ///< Text protocol: gets and gats.
  std::uint8_t opcode = 0;    ///< Binary protocol: repeated in the reply.
  std::uint32_t opaque = 0;   ///< Binary protocol: repeated in the reply.

  bool retrieves() const { return name <= verb::gat; }
  bool stores() const { return name >= verb::set && name <= verb::cas; }
  bool counts() const { return name == verb::incr || name == verb::decr; }
  bool has_key() const { return name <= verb::erase; }
};

/// The state of an entry in the meta protocol's scheme against stampedes.
struct recache_marks {
  bool is_stale = false;    ///< It has been invalidated.
  bool has_winner = false;  ///< A client has been told to fetch the value anew.
};

/// What only the meta commands can ask about an entry.
struct entry_details {
  std::int64_t seconds_left = -1;  ///< -1 if it doesn't expire.
  std::uint32_t seconds_idle = 0;
  std::uint32_t size = 0;
  bool was_read = false;
  /// This client is the one that is to fetch the value anew, or that has created the counter.
  bool wins = false;
};

struct answer {
  outcome result = outcome::done;
  std::uint32_t flags = 0;
  std::uint64_t unique = 0;
  recache_marks marks{};
  std::optional<entry_details> details{};  ///< Only for a meta command.
  /// The value. For `needs_room` its size in digits, for `failed` the reason, and for `stats` lines
  /// of a name, a space and a figure.
  std::string_view data{};
};

/// The request for the key's owner, to which the data of a storage command is appended.
std::string encode(const command& asked);
/// Removes a command from the request, which leaves the data. Its times are seconds from now.
command take_command(std::string_view& request);

std::string encode(const answer& given);
/// The result refers to `bytes`.
answer decode_answer(std::string_view bytes);

/// Negative for an expiry in the past.
std::int64_t seconds_until(std::int64_t expiry);

/// Removes the first word and returns it; empty at the end.
std::string_view take_word(std::string_view& text);

using lifering::base::parse_number;

template <class Number>
void append_big_endian(std::string& bytes, Number value) {
  lifering::base::append_big_endian(bytes, static_cast<std::uint64_t>(value), sizeof value);
}

/// Removes a number from the front. Returns 0 if `bytes` is too short.
template <class Number>
Number take_big_endian(std::string_view& bytes) {
  if (bytes.size() < sizeof(Number)) return Number{};
  const std::uint64_t value = lifering::base::read_big_endian(bytes.substr(0, sizeof(Number)));
  bytes.remove_prefix(sizeof(Number));
  return static_cast<Number>(value);
}

}  // namespace memcache
