// memcached's commands and their results, whichever protocol the client uses, and the form in
// which they travel between members.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "base/bytes.hpp"
#include "base/text.hpp"

namespace memcache {

inline constexpr std::size_t max_key_size = 250;
inline constexpr std::size_t max_value_size = 1 << 20;
/// A later expiry is reduced to this many seconds, 100 years, so that no clock overflows.
inline constexpr std::int64_t max_expiry = std::int64_t{100} * 365 * 24 * 60 * 60;

// clang-format off
/// The kinds of command. `gat` is "get and touch". The order matters: `command` tests for ranges of
/// these values, and members send them to each other as numbers.
enum class verb : std::uint8_t {
  get, gat,
  set, add, replace, append, prepend, cas,
  incr, decr, touch, erase,
  flush, stats, version, verbosity, noop, quit
};
// clang-format on

/// How a command has ended.
enum class outcome : std::uint8_t {
  done,
  not_found,
  exists,  ///< An add has found an entry, or the entry's CAS id isn't the expected one.
  not_stored,
  not_a_number,
  no_memory,
  /// Internal: the value is larger than `command::value_budget`, so the connection has to reserve
  /// more memory and repeat the retrieval.
  over_budget,
  /// Internal: this get has to change the entry, so the connection has to repeat it as a write.
  needs_write,
  failed,  ///< The cluster couldn't execute the command.

  // The remaining outcomes mean that the client's command is malformed.
  too_large,
  unknown_command,
  bad_format,
  bad_expiry,
  bad_delta,
  bad_data,
  bad_flag,
  repeated_flag,
  bad_argument,
  bad_mode,
  bad_key,
  opaque_too_long,
  line_too_long,
  last = line_too_long
};

/// The options that only memcached's meta commands (mg, ms, md and ma) have.
struct meta_options {
  bool sets_expiry = false;  ///< Flag T: `command::expiry` also applies to an existing entry.
  /// Flag I: a delete marks the entry as stale instead of erasing it. A set whose CAS id is too old
  /// isn't rejected, but stores its value marked as stale.
  bool invalidates = false;
  /// Flag C of a delete: the entry's CAS id must be `command::cas_id`, even if that is 0.
  bool checks_cas_id = false;
  /// The flag t (show the time to live) came before the flag T (change it), so the reply shows the
  /// time to live from before the change.
  bool shows_old_expiry = false;
  bool drops_value = false;  ///< Flag x: a delete keeps the entry, with an empty value.
  /// Flag u: the retrieval doesn't count as a use of the entry.
  bool keeps_lru_position = false;
  bool wants_value = false;         ///< Flag v: the result has the value, and not only its size.
  std::int64_t created_expiry = 0;  ///< Flag N: the expiry of an entry that the command creates.
  /// Flag R: if the entry expires sooner than this, the client is told to reload the value from its
  /// database. 0 means that the flag wasn't given.
  std::int64_t recache_expiry = 0;

  // The remaining fields concern only the client's connection, and aren't sent to the key's owner.
  bool has_encoded_key = false;  ///< The client has sent the key in base64.
  /// The client's flags that request a field in the reply, separated by spaces.
  std::string reply_flags{};
};

/// One parsed command of a memcached client.
struct command {
  verb name = verb::noop;
  std::string key{};  ///< For `stats`, the group of statistics that the client requests.
  /// memcached's client flags: an opaque number that is stored with the value.
  std::uint32_t flags = 0;
  /// In memcached's format: 0 means never, a number up to 30 days means seconds from now, and a
  /// larger one is a Unix time.
  std::int64_t expiry = 0;
  /// The compare-and-swap (CAS) id that the entry must have for the command to succeed. 0 disables
  /// this check, except for the command `cas`.
  std::uint64_t cas_id = 0;
  std::uint64_t delta = 0;  ///< The amount by which incr and decr change the value.
  /// Whether incr, decr or a meta get creates an entry that is missing.
  bool creates = false;
  std::uint64_t initial = 0;  ///< The value of an entry that incr or decr creates.
  /// The size of the largest value for which the client's connection has reserved memory.
  std::uint32_t value_budget = 0;
  std::optional<meta_options> meta{};  ///< Only for a meta command.

  // The remaining fields concern only the client's connection, and aren't sent to the key's owner.
  /// The size of the value that follows the command on the connection. In the text protocol it
  /// includes the final CRLF.
  std::uint64_t data_size = 0;
  /// If this isn't `done`, the command is rejected with that error.
  outcome rejection = outcome::done;
  /// The client wants no reply for the expected outcome, as with memcached's "noreply".
  bool quiet = false;
  bool shows_cas_id = false;  ///< Text protocol: the command is gets or gats.
  std::uint8_t opcode = 0;    ///< Binary protocol: repeated in the reply.
  std::uint32_t opaque = 0;   ///< Binary protocol: repeated in the reply.

  /// Whether the command reads a value: a get, or a get that also changes the expiry (gat).
  bool retrieves() const { return name <= verb::gat; }
  /// Whether this is a storage command, which is followed by a value.
  bool stores() const { return name >= verb::set && name <= verb::cas; }
  bool is_arithmetic() const { return name == verb::incr || name == verb::decr; }
  bool has_key() const { return name <= verb::erase; }
};

/// Flags on an entry by which memcached's meta commands make sure that only one client reloads a
/// stale value from the database.
struct recache_marks {
  bool is_stale = false;           ///< The entry has been invalidated.
  bool is_being_recached = false;  ///< A client has been told to reload the value.
};

/// The facts about an entry that only the meta commands can request.
struct entry_details {
  std::int64_t seconds_left = -1;  ///< The time to live, or -1 if the entry doesn't expire.
  std::uint32_t seconds_idle = 0;  ///< The time since the entry was last used.
  std::uint32_t size = 0;          ///< The size of the entry's value, in bytes.
  bool was_read = false;           ///< A client has retrieved the entry since it was stored.
  /// Flag W: this client is the one that has to reload the value. For incr and decr: this command
  /// has created the counter.
  bool must_recache = false;
};

/// The result of a command, before it is formatted as a reply in the client's protocol.
struct command_result {
  outcome result = outcome::done;
  std::uint32_t flags = 0;  ///< The opaque number that the client has stored with the value.
  std::uint64_t cas_id = 0;
  /// Whether the entry is stale, and whether a client is already reloading it.
  recache_marks marks{};
  std::optional<entry_details> details{};  ///< Only for a meta command.
  /// Usually the entry's value. For `over_budget` it is the value's size in decimal digits, for
  /// `failed` the reason, and for `stats` lines of the form "NAME NUMBER".
  std::string_view data{};
};

/// Encodes a command for the key's owner. For a storage command, the caller appends the value.
std::string encode(const command& request);
/// Decodes the command at the front of `body` and removes it, which leaves the value of a storage
/// command. All expiries of the result are seconds from now.
command take_command(std::string_view& body);

/// The bytes in front of the data of an encoded result without `details`.
inline constexpr std::size_t result_header_size = 2 + sizeof(std::uint32_t) + sizeof(std::uint64_t);

std::string encode(const command_result& response);
/// The `data` of the result points into `bytes`.
command_result decode_result(std::string_view bytes);

/// Converts an expiry in memcached's format to seconds from now. Negative for a time in the past.
std::int64_t seconds_until(std::int64_t expiry);

/// Removes the first word from the text, and returns it. Returns "" if no word is left.
std::string_view take_word(std::string_view& text);

/// Removes the first line from the text, and returns it without its line feed.
std::string_view take_line(std::string_view& text);

using lifering::base::parse_number;

template <class Number>
void append_big_endian(std::string& bytes, Number value) {
  lifering::base::append_big_endian(bytes, static_cast<std::uint64_t>(value), sizeof value);
}

/// Removes a big-endian number from the front of `bytes`. Returns 0 if `bytes` is too short.
template <class Number>
Number take_big_endian(std::string_view& bytes) {
  if (bytes.size() < sizeof(Number)) return Number{};
  const std::uint64_t value = lifering::base::read_big_endian(
      std::span<const char, sizeof(Number)>(bytes.data(), sizeof(Number)));
  bytes.remove_prefix(sizeof(Number));
  return static_cast<Number>(value);
}

}  // namespace memcache
