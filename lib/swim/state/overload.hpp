// Whether this process gets too little processor time, which it notices by timers that fire late.
//
// There are two degrees. A process that *is late* puts off optional work. A *mass start* is a late
// process in a large cluster that many members are joining. Their probes would fail for lack of
// processor time, and the gossip about the false suspicions and about the joins would keep their
// machines overloaded. So all pauses are stretched, and protocol::shed_load() drops that work.
//
// A mass start delays the detection of failures, so only joins can keep it going, or peers that
// know another number of members: each member is worth a short time. It ends at most twelve probe
// intervals after the last, however late we go on being, and two minutes after our own start in any
// case.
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

class overload {
 public:
  overload(base::time_point start, base::duration probe_interval) noexcept
      : interval_(probe_interval), young_until_(start + std::chrono::minutes(2)) {}

  /// A call has come `late` after its deadline. `is_large` is about the cluster.
  void on_late(base::time_point now, base::duration late, bool is_large) noexcept {
    late_until_ = now + 2 * std::min(late, 2 * interval_);
    // We could not have seen the next joins meanwhile.
    if (std::exchange(has_seen_joins_, false)) joins_until_ += std::min(late, 2 * memory());
    if (is_large) strained_until_ = now + memory();
  }

  /// That many members are new to us, or a peer knows that many more or fewer than we do.
  void on_joins(base::time_point now, std::size_t count) noexcept {
    if (count == 0) return;
    // While views are far apart the work is not over, even if shedding has made us punctual.
    if (count > mass_join_size / 2 && is_mass_start(now)) strained_until_ = now + memory();
    const auto worth = interval_ / 2 * static_cast<std::int64_t>(std::min(count, mass_join_size));
    joins_until_ = std::min(std::max(joins_until_, now) + worth, now + 2 * memory());
    has_seen_joins_ = true;
  }

  bool is_late(base::time_point now) const noexcept { return now < late_until_; }
  bool is_mass_start(base::time_point now) const noexcept {
    return now < std::min({strained_until_, joins_until_, young_until_});
  }

  /// By how much the pauses between rounds of regular work are stretched.
  int factor(base::time_point now) const noexcept { return is_mass_start(now) ? 4 : 1; }

 private:
  base::duration memory() const noexcept { return 6 * interval_; }

  base::duration interval_;
  base::time_point young_until_;
  base::time_point late_until_ = base::time_point::min();
  base::time_point strained_until_ = base::time_point::min();
  base::time_point joins_until_ = base::time_point::min();
  bool has_seen_joins_ = false;  ///< Since we were last late.
};

}  // namespace lifering::swim
