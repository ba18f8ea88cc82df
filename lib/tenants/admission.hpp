// The admission rule, which all queues of the tenants component share: a request that is unlikely
// to finish in time fails immediately with errc::busy. It uses no thread and no clock.
//
// As in CoDel (Nichols and Jacobson, 2012), the signal is queueing delay rather than queue length,
// and a queue must have been slow for a while before it rejects anything. As in PIE (RFC 8033), the
// decision is made on arrival, from the queue's length and its measured drain rate. All limits are
// shares of the request's remaining time, so there is nothing to tune. lib/protocols.md has more.
#pragma once

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <utility>

#include "base/time.hpp"

namespace lifering::tenants_detail {

/// The work that a new request would wait for.
struct backlog {
  base::duration age{};    ///< For how long the oldest of that work has been queued.
  base::duration delay{};  ///< How long all of it is expected to take.
};

/// Whether a request may join the queue. A young backlog may be a burst, and its delay is only a
/// guess, because the queue has not shown yet how fast it can drain.
inline bool admits(const backlog& ahead, base::duration time_left) {
  return ahead.age <= time_left / 8 || ahead.delay <= time_left * 2 / 3;
}

/// When an admitted request is rejected after all, if it is still waiting. The last eighth of its
/// time is reserved for the work. Without that margin, an overloaded member would do only work that
/// ends just after its caller has given up.
inline base::time_point latest_start(base::time_point now, base::duration time_left) {
  return now + time_left - time_left / 8;
}

/// Measures how fast a queue drains while it is not empty, over about the last second of that time.
class drain_rate {
 public:
  /// Reports that the queue is no longer empty.
  void start(base::time_point now) { progressed_at_ = now; }

  /// Reports that this many units of work have left the queue.
  void count(std::uint64_t units, base::time_point now) {
    period& current = periods_[current_];
    current.time += now - std::exchange(progressed_at_, now);
    current.units += units;
    if (current.time < period_length) return;
    current_ = (current_ + 1) % periods_.size();
    periods_[current_] = {};
  }

  /// How long that many units will take. A queue that has stopped is expected to stand still for as
  /// long again. Requires that the queue is not empty.
  base::duration time_for(std::uint64_t units, base::time_point now) const {
    period total;
    for (const period& each : periods_) {
      total.time += each.time;
      total.units += each.units;
    }
    // A period that stands out was a stall. Afterwards, the queue drains as fast as it did before.
    const period& longest = *std::ranges::max_element(periods_, {}, &period::time);
    if (longest.time > total.time / 3)
      total = {total.time - longest.time, total.units - longest.units};
    const std::chrono::milliseconds expected(base::to_milliseconds(total.time) * units /
                                             std::max<std::uint64_t>(total.units, 1));
    return std::max<base::duration>(std::min<std::chrono::milliseconds>(expected, max_estimate),
                                    now - progressed_at_);
  }

 private:
  /// A period ends with the first progress after this time, so a stall is always a single period.
  static constexpr std::chrono::milliseconds period_length{100};
  static constexpr std::chrono::hours max_estimate{24};  ///< Prevents overflows.
  struct period {
    base::duration time{};
    std::uint64_t units = 0;
  };

  std::array<period, 10> periods_{};
  std::size_t current_ = 0;
  base::time_point progressed_at_{};
};

}  // namespace lifering::tenants_detail
