// What a key's owner knows about the key, and its form as bytes.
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

/// A time that never comes, and that is far from an overflow.
inline constexpr instant forever = std::chrono::years{200};
/// From this size on, a value is not sent to a member that has the same version.
inline constexpr std::size_t revalidated_size_min = 1024;
/// Leaves room for the other fields of a record and of a request.
inline constexpr std::size_t cached_size_max = value_size_max - 8192;

/// The right of one node to load a key.
struct load_token {
  load_id id = 0;
  session_id holder = 0;
  instant deadline{};
};

struct load_failure {
  load_id id = 0;
  std::error_code error{};
  std::string_view message{};
};

/// It refers to the bytes of its value and its failure's message, and doesn't own them.
struct record {
  enum class kind : std::uint8_t { nothing, value, not_found };

  /// The bytes in front of a value that has nothing else to say; see is_plain_value().
  static constexpr std::size_t plain_header_size = 9;
  /// Whether the bytes are only a version and a value, which may be served until they expire.
  static bool is_plain_value(std::string_view bytes) {
    return bytes.size() >= plain_header_size && bytes[0] == static_cast<char>(kind::value);
  }

  /// Clocks differ between members, so times are written as their distance from `base`. That is the
  /// entry's expiry in a store, and the present in a message.
  std::string encode(instant base, std::string bytes = {}) const;
  /// Empty or damaged bytes yield a record of some kind, and never an error.
  static record decode(std::string_view bytes, instant base);
  /// What a load or set() has found, with times from 0 on. `outcome` is a value or errc::not_found.
  static record of(const result<std::string>& outcome, load_id version,
                   std::optional<milliseconds> expiry, const cache_options& settings);

  bool has_answer() const { return answer != kind::nothing; }
  /// The value, or errc::not_found.
  result<std::string> to_result() const;
  bool is_servable(instant now) const { return has_answer() && now < served_until; }
  bool is_loading(instant now) const { return token && now < token->deadline; }
  bool wants_refresh(instant now) const {
    return is_servable(now) && now >= refresh_at && !is_loading(now);
  }

  kind answer = kind::nothing;
  /// The load that has brought the answer. It stays when the answer is dropped.
  load_id version = 0;
  std::string_view value{};
  bool omits_value = false;  ///< In a response to a member that has this version already.

  instant refresh_at{};
  instant served_until{};
  instant stale_until{};  ///< Until then, the answer is better than an error.

  std::optional<load_token> token{};
  std::optional<load_failure> failure{};  ///< That of the latest load, if it has failed.
};

/// Whether it is neither a value nor errc::not_found.
inline bool is_failure(const result<>& outcome) {
  return !outcome && outcome.error != errc::not_found;
}

}  // namespace lifering::cache_detail
