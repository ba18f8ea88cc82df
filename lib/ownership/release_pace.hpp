// How many keys may be on their way out at once. It follows the measured rate of `release`, so that
// the application's database is kept busy, but a key doesn't wait there for long.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <deque>
#include <iterator>
#include <optional>
#include <set>

#include "base/time.hpp"

namespace lifering::ownership_detail {

class release_pace {
 public:
  /// A call begins.
  void begin(base::time_point now) { running_.insert(now); }
  /// The call that began then has ended, or has missed its deadline.
  void end(base::time_point began_at) { running_.erase(running_.find(began_at)); }

  /// A call has succeeded. If it `was_alone`, no other was under way when it began.
  void note(base::duration took, bool was_alone, base::time_point now) {
    if (was_alone) quickest_.reset();
    if (took >= trivial_max) quickest_ = std::min(took, quickest_.value_or(took));
    // A call counts by its length, or those that had nothing to store would let the others queue.
    ended_.push_back({now, std::min(took, period())});
    work_ += ended_.back().work;
    forget_old(now);
    succeeded_at_ = now;
    if (took >= slowest_.work || now > slowest_.ended_at + 2 * slowest_.work)
      slowest_ = {now, took};
  }

  /// When a call has last succeeded.
  base::time_point succeeded_at() const { return succeeded_at_; }

  /// How many calls hang, as when one of several databases is silent. They wait in no queue, since
  /// others have succeeded meanwhile, and none of those has taken half as long.
  std::size_t hanging(base::time_point now) const {
    const auto began_by = std::min(succeeded_at_, now - 2 * std::max(period_min, slowest_.work));
    const auto count = std::distance(running_.begin(), running_.upper_bound(began_by));
    return static_cast<std::size_t>(count);
  }

  struct limits {
    std::size_t calls = 0;  ///< That are under way.
    std::size_t keys = 0;   ///< That take no requests, also while they wait for their guards.
  };

  /// By Little's law, twice the work of one period takes two periods. So the limits grow while the
  /// database keeps up, and a key waits for about a second once it doesn't. A leave has a deadline,
  /// and takes twice as many.
  limits limit(bool is_leaving, base::time_point now) {
    forget_old(now);
    const std::size_t haste = is_leaving ? 2 : 1;
    return {.calls = haste * (limit_min + static_cast<std::size_t>(2 * work_ / period())),
            .keys = haste * (limit_min + 2 * ended_.size())};
  }

 private:
  static constexpr std::size_t limit_min = 8;
  static constexpr base::duration period_min = std::chrono::milliseconds{500};
  /// A shorter call may not have used the database at all.
  static constexpr base::duration trivial_max = period_min / 10;

  struct call {
    base::time_point ended_at;
    base::duration work;  ///< Its length; in `ended_`, at most one period.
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
  call slowest_{};                          ///< Of those that have succeeded lately.
  base::time_point succeeded_at_{};
  std::multiset<base::time_point> running_;  ///< When the calls that are under way began.
};

}  // namespace lifering::ownership_detail
