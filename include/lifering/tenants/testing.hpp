// A state store in memory, and a test for a store of your own. Link lifering::tenants.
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

/// A state store in memory, which can simulate outages. Give one object to all members.
/// Thread-safe.
class LIFERING_API memory_state_store final : public state_store {
 public:
  /// The records, by group and key.
  using contents = std::map<std::pair<std::string, std::string>, state_record>;

  void stop();   ///< From now on all calls fail with errc::unreachable. The records are kept.
  void start();  ///< Ends the outage.
  contents backup() const;         ///< Returns a copy of all records.
  void restore(contents records);  ///< Replaces all records, which a real store should never do.

  /// Implements state_store::load().
  result<state_record> load(const std::string& group, std::string_view key,
                            std::chrono::milliseconds timeout) override;
  /// Implements state_store::save().
  result<std::vector<bool>> save(const std::string& group, std::span<const state_write> writes,
                                 std::chrono::milliseconds timeout) override;

 private:
  mutable std::mutex mutex_;
  contents records_;
  bool is_up_ = true;
};

/// Tests whether a store keeps the rules of <lifering/tenants/state_store.hpp>, and returns a
/// message for each rule that it breaks, so an empty list if it passes. `connect` must return a new
/// client of the same store each time. The test makes about 1000 calls, on up to four threads, and
/// leaves about 100 records in groups whose names begin with "check-".
///
/// It finds races by trying, so run it on the real server, and more than once. It can't tell
/// whether a write is durable, or whether a call keeps its timeout when the server is silent.
[[nodiscard]] LIFERING_API std::vector<std::string> check_state_store(
    const std::function<std::shared_ptr<state_store>()>& connect);

}  // namespace lifering::testing
