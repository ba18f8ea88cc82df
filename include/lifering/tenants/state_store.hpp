// The store in which lifering::tenants keeps the tenants' states. lifering comes with three:
//
//   postgres_state_store()        <lifering/tenants/postgres.hpp>   link lifering::postgres
//   sqlite_state_store()          <lifering/tenants/sqlite.hpp>     link lifering::sqlite
//   testing::memory_state_store   <lifering/tenants/testing.hpp>    for tests, with outages
//
// Any database that has a conditional write can be a store. Implement the two functions below, and
// check the result with testing::check_state_store() of <lifering/tenants/testing.hpp>.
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

/// What a state store has for one tenant.
struct state_record {
  std::int64_t version = 0;  ///< Positive, or 0 if there is no record.
  std::string bytes{};       ///< Any bytes, which the store doesn't interpret.
};

/// A conditional write of one record. The views are valid during the call.
struct state_write {
  std::string_view key;  ///< 1 to 1024 bytes of any value.
  /// The version that the record must have now, or 0 if it must not exist.
  std::int64_t old_version = 0;
  std::int64_t new_version = 0;  ///< A positive random number.
  std::string_view bytes;        ///< The new content, which is never empty.
};

/// Keeps one record for each group and key. The group is `tenants_options::name`.
///
/// Each load and each write must be linearizable. So don't read from a replica that may lag, and
/// don't acknowledge or show a write that a restart could undo. Never expire a record.
///
/// Calls come from several threads at once. They may block, and should return within `timeout`.
/// Write `return {{}, value};` for a success, and `return {{code, message}, {}};` for an error. The
/// message is logged. An exception counts as an error.
class LIFERING_API state_store {
 public:
  /// Closes the store's connections.
  virtual ~state_store() = default;

  /// Returns the record. It is no error if there is none.
  virtual result<state_record> load(const std::string& group, std::string_view key,
                                    std::chrono::milliseconds timeout) = 0;

  /// Makes each write whose condition holds, and returns for each whether it was made. There are 1
  /// to 64 writes, with different keys. They need not be one transaction, though that is faster. A
  /// write to a record that is locked may be refused instead of waiting.
  ///
  /// After an error, any of the writes may still be made at any later time, if its condition holds
  /// at that time. Don't repeat the call; lifering finds out what has happened.
  virtual result<std::vector<bool>> save(const std::string& group,
                                         std::span<const state_write> writes,
                                         std::chrono::milliseconds timeout) = 0;
};

}  // namespace lifering
