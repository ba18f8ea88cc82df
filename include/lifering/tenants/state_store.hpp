// The store in which lifering::tenants keeps the tenants' states. lifering comes with three:
//
//   postgres_state_store()        <lifering/tenants/postgres.hpp>   link lifering::postgres
//   sqlite_state_store()          <lifering/tenants/sqlite.hpp>     link lifering::sqlite
//   testing::memory_state_store   <lifering/tenants/testing.hpp>    for tests, with outages
//
// Any database that has transactions and a clock can be a store. Implement the four functions
// below, and check the result with testing::check_state_store() of <lifering/tenants/testing.hpp>.
#pragma once

#include <chrono>
#include <cstdint>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

/// A time by the state store's own clock, which alone decides what expires.
using store_time = std::chrono::sys_time<std::chrono::milliseconds>;

/// The metadata that a state store keeps for a group of tenants.
struct state_group {
  std::string cluster{};     ///< The `options::cluster` of the members that may use the group.
  std::int64_t id = 0;       ///< A random number that identifies this store.
  std::int64_t edition = 0;  ///< When an operator changes it, the members reload all tenants.
  store_time time{};         ///< The time of the call. It is not stored.
};

/// The response to one change, which is returned if that change is retried.
struct stored_response {
  std::string name{};    ///< 1 to 300 bytes of any value. It is unique within its tenant.
  std::string bytes{};   ///< Any bytes, which the store doesn't interpret.
  store_time expires{};  ///< From then on, state_store::remove_expired() removes it.

  /// Compares all fields.
  friend bool operator==(const stored_response&, const stored_response&) = default;
};

/// What to load of one tenant. The views are valid during the call.
struct state_query {
  std::string_view key;  ///< 1 to 1024 bytes of any value.
  /// If the record has this version, its state is not needed and may be left out.
  std::int64_t known_version = 0;
  /// The responses to look for, without duplicates.
  std::span<const std::string> response_names{};
};

/// The stored data of one tenant.
struct state_record {
  std::int64_t version = 0;  ///< Positive, or 0 if there is no record.
  std::string state{};       ///< The result of tenant::encode().
  /// The requested responses that exist, in any order. They can exist without a record, and
  /// after their expiry.
  std::vector<stored_response> responses{};
  store_time time{};  ///< The time at which the call began to read.
};

/// A conditional write of one tenant, which is applied atomically. It has three
/// conditions: `old_version`, `deadline`, and that none of its `responses` exists yet. The views
/// are valid during the call.
struct state_write {
  std::string_view key;  ///< 1 to 1024 bytes of any value.
  /// The version that the record must have now, or 0 if it must not exist.
  std::int64_t old_version = 0;
  std::int64_t new_version = 0;  ///< Greater than `old_version`.
  /// The new state. If it is empty, the record expires after state_store::empty_record_time.
  std::string_view state;
  std::span<const stored_response> responses{};  ///< The responses to add, with different names.
  /// Whether to make the `bytes` of all the tenant's earlier responses empty. If there are many, it
  /// is enough that load() returns them as empty, and that remove_expired() clears them soon.
  bool blanks_responses = false;
  store_time deadline = store_time::max();  ///< From then on, the write must not be applied.
  /// Whether `state` is not empty and equals the state of `old_version`, as after a rejected
  /// change. The store then need not write the state again. It may ignore this hint.
  bool is_state_unchanged = false;
};

/// Keeps a record and any number of responses for each group and key. The group is
/// `tenants_options::name`.
///
/// Each load and each write must be linearizable. So don't read from a replica that may lag, and
/// don't acknowledge or expose a write that a restart could undo.
///
/// Calls are concurrent, on several threads. They may block, and should return within `timeout`.
/// Write `return value;` for a success, and `return failure(code, message);` for an error. The
/// message is logged. An exception counts as an error.
class LIFERING_API state_store {
 public:
  /// How long a record with an empty state is kept. This exceeds the deadline of every write that
  /// was sent before the record existed, so that no such write can restore an erased tenant.
  static constexpr std::chrono::seconds empty_record_time{60};

  /// Closes the store's connections.
  virtual ~state_store() = default;

  /// Stores `if_new` unless the group exists, and returns what is stored. Each member calls it
  /// every two seconds.
  virtual result<state_group> open_group(const std::string& group, const state_group& if_new,
                                         std::chrono::milliseconds timeout) = 0;

  /// Returns one result for each of 1 to 64 queries, in the same order. A tenant's record and its
  /// responses must be read from one snapshot. A missing record or response is not an error.
  virtual result<std::vector<state_record>> load(const std::string& group,
                                                 std::span<const state_query> queries,
                                                 std::chrono::milliseconds timeout) = 0;

  /// Applies each write whose conditions hold, and returns for each whether it was applied. There
  /// are 1 to 64 writes, with different keys. They need not be one transaction, though that is
  /// faster. A write to a record that is locked may be skipped instead of waiting.
  ///
  /// After an error, any of the writes may still be applied at any later time, if its conditions
  /// hold at that time. Don't retry the call; lifering determines the outcome.
  virtual result<std::vector<bool>> save(const std::string& group,
                                         std::span<const state_write> writes,
                                         std::chrono::milliseconds timeout) = 0;

  /// Removes responses and empty records that have expired, of all groups. It should stop after a
  /// few milliseconds of work, and returns whether more may be left. Each member calls it every two
  /// seconds. While more is left, a member pauses for four times the duration of each call.
  virtual result<bool> remove_expired(std::chrono::milliseconds timeout) = 0;
};

}  // namespace lifering
