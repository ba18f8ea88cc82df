// Whether this process gets too little CPU time, which it notices by timers that fire late.
//
// There are two degrees of overload. A process whose timers have recently fired late defers
// optional work. If it is also in a large cluster that many members are joining, we call that a
// *mass start*. Probes would then fail for lack of CPU time, and gossip about the false
// suspicions and the joins would keep the machines overloaded. So periodic work runs less often,
// and protocol::shed_load() drops repeated pings and the gossip about joins.
//
// A mass start delays the detection of failures, so it must end soon. Each joining member prolongs
// it by a short time, and so does each member by which a peer's view differs in size from ours. It
// ends at most twelve probe intervals after the last such event, even if we are still late, and at
// the latest two minutes after our own start.
// Evidence: the scenario join-overloaded for the dropped gossip, and false failures in
// `bench_cluster -n 700 -encryption 1 -idle 0 -kills 0` for the probes.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <utility>

#include "base/time.hpp"

namespace lifering::swim {

/// When more members than this join at the same time, their traffic can overload a cluster, or a
/// machine that runs many members. The protocol then prefers less work to quick repetition.
inline constexpr std::size_t mass_join_size = 100;

/// Detects that this process gets too little CPU time, from timers that fire late.
class overload {
 public:
  overload(base::time_point start, base::duration probe_interval) noexcept
      : interval_(probe_interval), startup_ends_(start + std::chrono::minutes(2)) {}

  /// Records that a timer has fired `late` after its deadline. `is_large` says whether the cluster
  /// has more than `mass_join_size` members.
  void on_late(base::time_point now, base::duration late, bool is_large) noexcept {
    late_until_ = now + 2 * std::min(late, 2 * interval_);
    // We could not see joins while our process was paused, so we extend `joins_until_` by the
    // pause.
    if (std::exchange(has_seen_joins_, false)) joins_until_ += std::min(late, 2 * window());
    if (is_large) overloaded_until_ = now + window();
  }

  /// Records a sign that `count` members are joining: they are new to us, or a peer's member list
  /// differs from ours in size by that many.
  void on_joins(base::time_point now, std::size_t count) noexcept {
    if (count == 0) return;
    // We stay in the overloaded state while many members are still joining. Our timers may be on
    // time again only because that state makes us skip work.
    if (count > mass_join_size / 2 && is_mass_start(now)) overloaded_until_ = now + window();
    const auto extension =
        interval_ / 2 * static_cast<std::int64_t>(std::min(count, mass_join_size));
    joins_until_ = std::min(std::max(joins_until_, now) + extension, now + 2 * window());
    has_seen_joins_ = true;
  }

  /// Whether a timer has recently fired late, so that optional work should wait.
  bool is_late(base::time_point now) const noexcept { return now < late_until_; }
  /// Whether we have just started, are overloaded, and see many members join a large cluster.
  bool is_mass_start(base::time_point now) const noexcept {
    return now < std::min({overloaded_until_, joins_until_, startup_ends_});
  }

  /// By how much the pauses between rounds of regular work are stretched.
  int slowdown_factor(base::time_point now) const noexcept { return is_mass_start(now) ? 4 : 1; }

 private:
  /// How long we count as overloaded after the last sign of overload.
  base::duration window() const noexcept { return 6 * interval_; }

  base::duration interval_;  ///< The probe interval.
  /// After this time, we never assume that the whole cluster is starting.
  base::time_point startup_ends_;
  /// Until this time optional work waits, because a timer has fired late.
  base::time_point late_until_ = base::time_point::min();
  /// Until this time we count as overloaded, because a timer has fired late in a large cluster.
  base::time_point overloaded_until_ = base::time_point::min();
  /// Until this time we assume that members are still joining.
  base::time_point joins_until_ = base::time_point::min();
  bool has_seen_joins_ = false;  ///< Whether we have seen a join since we were last late.
};

}  // namespace lifering::swim
