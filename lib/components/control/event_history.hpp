// The recent events of a member, and the time of each peer's latest change of state.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <lifering/cluster.hpp>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/threads/mutex.hpp"
#include "internal/host.hpp"

namespace lifering::control {

/// Records the events of a cluster for as long as this object exists. Thread-safe.
///
/// All readers share one list of the latest `max_events` events, and each reader keeps only its
/// position in it, so a slow reader costs no memory. A reader that falls too far behind misses
/// events, and sees a gap in their numbers.
class event_history final : component {
 public:
  using time_point = std::chrono::system_clock::time_point;
  static constexpr std::size_t max_events = 1024;

  explicit event_history(cluster& member);

  /// The number of the newest event, or 0.
  std::uint64_t newest() const;

  /// Returns the events whose number is above `position`, formatted as server-sent events, and sets
  /// `position` to the last of them. If there are none, waits up to `wait` for one.
  std::string read(std::uint64_t& position, std::chrono::milliseconds wait) const;

  /// When that member last changed its state or restarted. Empty if no such event was recorded.
  std::optional<time_point> changed_at(const std::string& name) const;

  /// When a member that is alive entered its phase, or any other member its state. Empty if this
  /// history has not seen that happen.
  std::optional<time_point> since(const member& subject) const;

  /// When the recording began.
  const time_point started_at = std::chrono::system_clock::now();

 private:
  struct member_record {
    member_state state{};  ///< As of the latest event, like `phase`.
    member_phase phase{};
    std::optional<time_point> phase_began_at;  ///< Empty if that was before the member appeared.
    std::optional<time_point> changed_at;      ///< The time of the last change of state or restart.
    /// A hash of each field of the member, such as its phase and weight. Comparing them with the
    /// next `updated` event shows which fields have changed.
    std::vector<std::size_t> field_hashes;
  };

  void record(const event& change);

  /// Limits the number of entries in `members_`.
  const std::size_t max_members_;
  mutable base::mutex mutex_;
  /// Notified when an event has been recorded.
  mutable std::condition_variable recorded_;
  /// The text of each event, by its number.
  std::multimap<std::uint64_t, std::string> events_ LIFERING_GUARDED_BY(mutex_);
  /// The time of each member's latest change and the hashes of its fields, by its name.
  std::map<std::string, member_record> members_ LIFERING_GUARDED_BY(mutex_);
  /// Whether the connectivity is `joined`. Until then, a member that appears may be an old one.
  bool has_joined_ LIFERING_GUARDED_BY(mutex_);
  host host_;
};

}  // namespace lifering::control
