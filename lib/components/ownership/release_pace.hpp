// Estimates from past calls of `release` how many concurrent calls keep the application's database
// busy without a long queue, and how long a call can take without being hung.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <deque>
#include <optional>

#include "base/time.hpp"

namespace lifering::ownership_detail {

/// Adapts the number of concurrent `release` calls to the speed of the application's database.
class release_pace {
 public:
  /// Call it when no `release` is running. The database then has no queue of our calls, so this is
  /// the moment to measure the quickest call anew.
  void note_no_calls_running() { quickest_.reset(); }

  /// Records a call that has succeeded after the time `took`.
  void note_success(base::duration took, base::time_point now) {
    if (took >= max_trivial) quickest_ = std::min(took, quickest_.value_or(took));
    // We sum the calls' durations instead of counting calls. Otherwise many quick calls that had
    // nothing to save would increase the limit, and the slow calls would then overload the
    // database.
    recent_.push_back({now, std::min(took, period())});
    total_time_ += recent_.back().work;
    forget_old(now);
    slowest_ = std::max(took, slowest_ - (now - succeeded_at_) / 2);
    succeeded_at_ = now;
  }

  /// When the last successful call ended.
  base::time_point succeeded_at() const { return succeeded_at_; }
  /// The time of the slowest recent call that has succeeded.
  base::duration slowest() const { return slowest_; }

  struct limits {
    std::size_t calls = 0;  ///< How many calls of `release` may run concurrently.
    /// How many keys may be out of service, including those that are draining.
    std::size_t keys = 0;
  };

  /// The current limits. They allow twice the work that was completed in the last period(), so they
  /// grow as long as the database keeps up. If it can't, a call waits for about two periods, which
  /// is usually a second.
  limits limit(base::time_point now) {
    forget_old(now);
    return {.calls = min_limit + static_cast<std::size_t>(2 * total_time_ / period()),
            .keys = min_limit + 2 * recent_.size()};
  }

 private:
  /// The limit on concurrent calls never falls below this.
  static constexpr std::size_t min_limit = 8;
  /// The shortest window over which the durations of recent calls are summed.
  static constexpr base::duration min_period = std::chrono::milliseconds{500};
  /// A call shorter than this probably had nothing to save, so it says nothing about the database's
  /// speed.
  static constexpr base::duration max_trivial = min_period / 10;

  struct call {
    base::time_point ended_at;
    base::duration work;  ///< The call's duration, capped at period().
  };

  /// The length of the sliding window over which calls are summed. It is at least as long as the
  /// quickest call.
  base::duration period() const { return std::max(min_period, quickest_.value_or(min_period)); }

  void forget_old(base::time_point now) {
    for (; !recent_.empty() && now > recent_.front().ended_at + period(); recent_.pop_front())
      total_time_ -= recent_.front().work;
  }

  std::optional<base::duration> quickest_;  ///< The quickest call that took at least `max_trivial`.
  std::deque<call> recent_;                 ///< The calls that have succeeded in the last period.
  base::duration total_time_{};             ///< The total duration of the calls in `recent_`.
  base::duration slowest_{};                ///< The duration of the slowest recent successful call.
  base::time_point succeeded_at_{};         ///< When the last successful call ended.
};

}  // namespace lifering::ownership_detail
