// The calls that wait for a condition, each until its deadline.
#pragma once

#include <algorithm>
#include <utility>
#include <vector>

#include "base/threads/mutex.hpp"
#include "base/time.hpp"

namespace lifering::base {

/// Every operation but add() is linear in the waits. Not thread-safe.
template <class Wait, class Time = time_point>
class wait_table {
 public:
  void add(Time deadline, Wait wait) { waits_.emplace_back(deadline, std::move(wait)); }

  /// Calls `try_end(wait, is_overdue)` for each wait, and removes those for which that returns
  /// true. It may add waits, and require a mutex that the caller holds.
  void check(Time now, auto try_end) LIFERING_NO_THREAD_SAFETY_ANALYSIS {
    for (auto& [deadline, wait] : std::exchange(waits_, {}))
      if (!try_end(wait, now >= deadline)) add(deadline, std::move(wait));
  }

  Time next_deadline() const noexcept {
    Time next = Time::max();
    for (const auto& each : waits_)
      next = std::min(next, each.first);
    return next;
  }

  bool empty() const noexcept { return waits_.empty(); }

 private:
  std::vector<std::pair<Time, Wait>> waits_;
};

}  // namespace lifering::base
