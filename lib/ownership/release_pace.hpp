// What the calls of `release` have shown about the application's database: how many keep it busy
// without a long queue, and how long a call can take that doesn't hang.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <deque>
#include <optional>

#include "base/time.hpp"

namespace lifering::ownership_detail {

class release_pace {
 public:
  /// No call is under way, so the next ones will show how long a call takes without a queue.
  void note_lull() { quickest_.reset(); }

  /// A call has succeeded.
  void note(base::duration took, base::time_point now) {
    if (took >= trivial_max) quickest_ = std::min(took, quickest_.value_or(took));
    // A call counts by its length, or those that had nothing to store would let the others queue.
    ended_.push_back({now, std::min(took, period())});
    work_ += ended_.back().work;
    forget_old(now);
    slowest_ = std::max(took, slowest_ - (now - succeeded_at_) / 2);
    succeeded_at_ = now;
  }

  /// When a call has last succeeded.
  base::time_point succeeded_at() const { return succeeded_at_; }
  /// The time of the slowest recent call that has succeeded.
  base::duration slowest() const { return slowest_; }

  struct limits {
    std::size_t calls = 0;  ///< That are under way.
    std::size_t keys = 0;   ///< That take no requests, also while they wait for their guards.
  };

  /// By Little's law, twice the work of one period takes two periods. So the limits grow while the
  /// database keeps up, and a key waits for about a second once it doesn't.
  limits limit(base::time_point now) {
    forget_old(now);
    return {.calls = limit_min + static_cast<std::size_t>(2 * work_ / period()),
            .keys = limit_min + 2 * ended_.size()};
  }

 private:
  static constexpr std::size_t limit_min = 8;
  static constexpr base::duration period_min = std::chrono::milliseconds{500};
  /// A shorter call may not have used the database at all.
  static constexpr base::duration trivial_max = period_min / 10;

  struct call {
    base::time_point ended_at;
    base::duration work;  ///< Its length, but at most one period.
  };

  /// A call that takes long without a queue needs a period that is as long.
  base::duration period() const { return std::max(period_min, quickest_.value_or(period_min)); }

  void forget_old(base::time_point now) {
    for (; !ended_.empty() && now > ended_.front().ended_at + period(); ended_.pop_front())
      work_ -= ended_.front().work;
  }

  std::optional<base::duration> quickest_;  ///< Of the calls that were not trivial.
  std::deque<call> ended_;                  ///< Those that have succeeded in the last period.
  base::duration work_{};                   ///< Their sum.
  base::duration slowest_{};
  base::time_point succeeded_at_{};
};

}  // namespace lifering::ownership_detail
