// How many keys may be on their way out at once. It follows the measured rate of `release`, so that
// the application's database is kept busy, but a key doesn't wait there for long.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <deque>

#include "base/time.hpp"

namespace lifering::ownership_detail {

class release_pace {
 public:
  /// A call has succeeded. If it `was_alone`, no other was under way when it began.
  void note(base::duration took, bool was_alone, base::time_point now) {
    quickest_ = was_alone ? took : std::min(quickest_, took);
    ended_.push_back(now);
    forget_old(now);
  }

  /// By Little's law, twice the calls of one period take two periods. So the limit grows while the
  /// database keeps up, and a key waits for about a second once it doesn't. A leave has a deadline,
  /// and takes twice as many.
  std::size_t limit(bool is_leaving, base::time_point now) {
    forget_old(now);
    return (limit_min + 2 * ended_.size()) * (is_leaving ? 2 : 1);
  }

 private:
  static constexpr std::size_t limit_min = 8;
  static constexpr base::duration period_min = std::chrono::milliseconds{500};

  void forget_old(base::time_point now) {
    // A call that takes long without a queue needs a period that is as long.
    while (!ended_.empty() && now > ended_.front() + std::max(period_min, quickest_))
      ended_.pop_front();
  }

  base::duration quickest_{};
  std::deque<base::time_point> ended_;  ///< When the calls of the last period have succeeded.
};

}  // namespace lifering::ownership_detail
