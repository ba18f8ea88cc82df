// An in-memory state store, and a conformance test for custom stores. Link lifering::tenants.
// <lifering/testing.hpp> has the network and the lease store that go with them.
#pragma once

#include <functional>
#include <lifering/tenants/state_store.hpp>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

namespace lifering::testing {

/// An in-memory state store that can simulate outages. Share one object among all members.
/// Thread-safe.
class LIFERING_API memory_state_store final : public state_store {
 public:
  /// The stored data of one tenant.
  struct tenant_data {
    std::int64_t version = 0;                            ///< 0 if there are only responses.
    std::string state{};                                 ///< The result of tenant::encode().
    store_time written{};                                ///< When the record was last written.
    std::map<std::string, stored_response> responses{};  ///< By name.
  };
  /// The entire contents of the store.
  struct contents {
    std::map<std::string, state_group> groups{};                           ///< By name.
    std::map<std::pair<std::string, std::string>, tenant_data> tenants{};  ///< By group and key.
  };

  void stop();   ///< From now on all calls fail with errc::unreachable. The records are kept.
  void start();  ///< Ends the outage.
  contents backup() const;         ///< Returns a copy of everything.
  void restore(contents records);  ///< Replaces everything.
  /// Moves the store's clock, which otherwise follows the wall clock.
  void advance_clock(std::chrono::milliseconds by);

  /// Implements state_store::open_group().
  result<state_group> open_group(const std::string& group, const state_group& if_new,
                                 std::chrono::milliseconds timeout) override;
  /// Implements state_store::load().
  result<std::vector<state_record>> load(const std::string& group,
                                         std::span<const state_query> queries,
                                         std::chrono::milliseconds timeout) override;
  /// Implements state_store::save().
  result<std::vector<bool>> save(const std::string& group, std::span<const state_write> writes,
                                 std::chrono::milliseconds timeout) override;
  /// Implements state_store::remove_expired().
  result<bool> remove_expired(std::chrono::milliseconds timeout) override;

 private:
  store_time now() const;

  mutable std::mutex mutex_;
  contents contents_;
  std::chrono::milliseconds clock_offset_{};
  bool is_up_ = true;
};

/// Tests whether a store follows the rules of <lifering/tenants/state_store.hpp>, and returns a
/// message for each rule that it breaks, so an empty list if it passes. `connect` must return a new
/// client of the same store each time. The test makes about 1000 calls, on up to four threads, and
/// leaves about 100 records in groups whose names begin with "check-".
///
/// Race detection is probabilistic, so run it on the real server, and more than once. It can't tell
/// whether a write is durable, or whether a call honors its timeout when the server is
/// unresponsive. Nor does it wait for an empty record to expire.
[[nodiscard]] LIFERING_API std::vector<std::string> check_state_store(
    const std::function<std::shared_ptr<state_store>()>& connect);

}  // namespace lifering::testing
