// The heuristics that keep a member with a broken loader from holding up the other members.
#pragma once

#include <algorithm>
#include <map>

#include "cache/loading/load_queue.hpp"

namespace lifering::cache_detail {

/// While another member loads a key, we poll the key's owner for the outcome. The interval between
/// the polls doubles up to this limit.
inline constexpr duration max_poll_interval = milliseconds{64};

/// Decides from this member's recent loads when it should leave a load to other members.
class loader_health {
 public:
  void record_success() {
    slow_failures_ = 0;
    latest_load_failed_ = false;
  }
  /// A success after `load_timeout` shows that the database is slow, but that our loader works.
  void record_late_success() { slow_failures_ = 0; }
  void record_failure(duration run_time) {
    if (run_time >= min_slow_failure) ++slow_failures_;
    latest_load_failed_ = true;
  }
  void record_timeout() { record_failure(duration::max()); }

  /// Whether our loads keep failing slowly. Our load locks are then preemptible.
  bool is_failing() const { return slow_failures_ >= max_slow_failures; }

  /// How long to delay a refresh, so that other members can take the load lock first. Otherwise a
  /// busy member with a broken loader would always be first, and the value would never be renewed.
  duration refresh_delay() const { return milliseconds{latest_load_failed_ ? 250 : 0}; }

  /// Keeps us from taking the key's load lock again for a while, so that a member that has waited
  /// for our load can try instead. The pause is twice that member's longest possible poll interval,
  /// plus a margin for its round trips.
  void back_off_after(const load& failed, instant now) {
    while (!backoff_until_.empty() && backoff_until_.begin()->second <= now)
      backoff_until_.erase(backoff_until_.begin());
    constexpr duration margin = milliseconds{10};
    backoff_until_[failed.id] = now + 2 * std::min(now - failed.began, max_poll_interval) + margin;
  }
  bool is_backing_off(load_id failed, instant now) const {
    const instant* until = find_or_null(backoff_until_, failed);
    return until != nullptr && now < *until;
  }

 private:
  /// A load that fails after this time has held up the members that were waiting for it.
  static constexpr duration min_slow_failure = milliseconds{500};
  static constexpr unsigned max_slow_failures = 3;

  unsigned slow_failures_ = 0;  ///< Since the last successful load.
  bool latest_load_failed_ = false;
  std::map<load_id, instant> backoff_until_;  ///< By the id of a failed load of ours.
};

}  // namespace lifering::cache_detail
