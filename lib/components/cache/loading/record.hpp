// The record that a key's owner keeps for the key, and its encoding.
#pragma once

#include <chrono>
#include <cstdint>
#include <lifering/cache/options.hpp>
#include <optional>
#include <string>
#include <string_view>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

using std::chrono::milliseconds;

/// Identifies one load, or one call of set(), in the whole cluster. Never 0.
using load_id = std::uint64_t;

/// A time that never comes, but that can be added to without an overflow.
inline constexpr instant forever = std::chrono::years{200};
/// A key's owner leaves a value of at least this size out of its response if the requesting member
/// already has the same version of it.
inline constexpr std::size_t min_revalidated_size = 1024;
/// The largest value that can be cached. It leaves room for the other fields of a record and of a
/// request.
inline constexpr std::size_t max_cached_size = max_value_size - 8192;

/// What a successful load has found, like the public type `loaded`.
struct loaded_value {
  std::optional<std::string> value{};    ///< Absent for "not found".
  std::optional<milliseconds> expiry{};  ///< The lifetime, if the loader has chosen one.
};
/// How a load has ended. Every error is a failure of the load, whatever its code.
using load_outcome = result<loaded_value>;

/// The right of one cache node to load a key, until the deadline.
struct load_lock {
  load_id id = 0;
  node_id holder = 0;
  instant deadline{};
  /// The holder's loads keep failing, so a member whose loads don't may take the lock over.
  bool is_preemptible = false;
};

/// The error with which a load of the key has failed.
struct load_failure {
  load_id id = 0;
  std::error_code error{};
  std::string_view message{};
};

/// What a key's owner knows about the key: the loader's result (a value or "not found") with its
/// expiry times, the load lock, and the latest failed load. The record only refers to the bytes of
/// the value and of the failure's message, and doesn't own them.
struct record {
  enum class kind : std::uint8_t { nothing, value, not_found };

  /// The size of the header of a record that has only a version and a value; see is_plain_value().
  static constexpr std::size_t plain_header_size = 9;
  /// Whether an encoded record has only a version and a value. That is the common case, in which a
  /// reader can serve the value without decoding the record.
  static bool is_plain_value(std::string_view bytes) {
    return bytes.size() >= plain_header_size && bytes[0] == static_cast<char>(kind::value);
  }

  /// Appends the encoded record to `bytes`, and returns the result. Clocks differ between members,
  /// so times are written relative to `base`. For a stored record, `base` is the expiry of its
  /// entry. For a record in a message, `base` is the current time.
  std::string encode(instant base, std::string bytes = {}) const;
  /// The inverse of encode(). It never fails: empty or damaged bytes also yield some record.
  static record decode(std::string_view bytes, instant base);
  /// Makes the record for the outcome of a load or a set(), which is a value or "not found".
  /// The expiry times in the result are relative to now, as if the current time were 0.
  static record of(std::optional<std::string_view> value, load_id version,
                   std::optional<milliseconds> expiry, const cache_options& settings);

  /// Whether the record holds a value or a "not found", even an expired one.
  bool has_result() const { return content != kind::nothing; }
  /// A copy of the value, or "not found".
  loaded_value to_loaded() const;
  /// Whether the record has a value or a "not found" that hasn't expired.
  bool is_servable(instant now) const { return has_result() && now < served_until; }
  /// Whether some member is loading the key, as an unexpired load lock shows.
  bool is_loading(instant now) const { return lock && now < lock->deadline; }
  /// Whether the result expires soon, and no member is reloading it yet.
  bool wants_refresh(instant now) const {
    return is_servable(now) && now >= refresh_at && !is_loading(now);
  }

  kind content = kind::nothing;  ///< Whether the record holds a value, a "not found", or neither.
  /// The id of the load or set() that produced the result. It remains in the record even after the
  /// result has expired and been dropped.
  load_id version = 0;
  std::string_view value{};
  /// `value` is left out of this response, because the receiver already has this version of it.
  bool omits_value = false;

  instant refresh_at{};    ///< From then on, a read also reloads the key in the background.
  instant served_until{};  ///< When the result expires.
  /// Until then, the expired result may still be returned if reloading it fails.
  instant stale_until{};

  std::optional<load_lock> lock{};  ///< Set when a member has taken the right to load the key.
  /// The failure of the latest load, if that has failed.
  std::optional<load_failure> failure{};
};

/// What cache::get() returns for this outcome: the value, errc::not_found, or the load's error.
result<std::string> to_get_result(load_outcome outcome);

/// The value, or no bytes after an error. No bytes decode to an empty record.
inline std::string_view bytes_of(const result<std::string>& outcome) {
  return outcome ? std::string_view(*outcome) : std::string_view();
}

}  // namespace lifering::cache_detail
