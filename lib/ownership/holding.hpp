// What a lifering::tenure refers to. The application's threads read all but its
// stop token without a lock.
#pragma once

#include <any>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <stop_token>
#include <string>
#include <utility>

#include "base/threads/mutex.hpp"
#include "base/time.hpp"

namespace lifering::ownership_detail {

/// Until when the tenures of one member are valid.
class term {
 public:
  /// Whoever sees the term expire sets its end to 0. So a renewal that was under way at that moment
  /// can't undo what the application has seen, and extend() reports the break.
  bool includes(base::time_point now) noexcept {
    base::time_point end = end_;
    while (now >= end) {
      if (end_.compare_exchange_weak(end, {})) return false;
    }
    return true;
  }

  /// Moves the end of a term that has not expired. Returns false, and ends the term, otherwise.
  bool extend(base::time_point until, base::time_point now) noexcept {
    base::time_point end = end_;
    if (now < end && now < until && end_.compare_exchange_strong(end, until)) return true;
    end_ = base::time_point{};
    return false;
  }

  /// Begins again after a break. No holding may be live at this moment.
  void restart(base::time_point until) noexcept { end_ = until; }

 private:
  std::atomic<base::time_point> end_{};
};

struct holding {
  holding(std::string name, std::uint64_t token, std::shared_ptr<term> of_member)
      : key(std::move(name)), fencing_token(token), lease(std::move(of_member)) {}

  /// The term is read first. If that is a new one, `is_live` has been cleared before.
  bool is_valid(base::time_point now) const noexcept { return lease->includes(now) && is_live; }

  bool has_valid_guards() const noexcept { return guards > 0 && are_guards_valid; }
  void add_guards(std::size_t count, bool are_late) noexcept {
    guards += count;
    if (are_late) late_guards += count;
  }
  void end_guard(bool is_late) noexcept {
    if (is_late) --late_guards;
    --guards;
  }

  std::stop_source stop() const {
    const base::unique_lock lock(stop_mutex_);
    return stop_;
  }
  /// For a key that is served again after it was told to stop.
  void renew_stop() {
    std::stop_source fresh;
    const base::unique_lock lock(stop_mutex_);
    stop_.swap(fresh);
  }

  const std::string key;
  const std::uint64_t fencing_token;
  const std::shared_ptr<term> lease;
  std::atomic<bool> is_live{true};  ///< It has not been released, lost or paused.
  std::atomic<bool> are_guards_valid{true};
  std::atomic<std::size_t> guards{0};
  std::atomic<std::size_t> late_guards{0};  ///< Those that began while the shard was draining.
  std::any state;

 private:
  mutable base::mutex stop_mutex_;
  std::stop_source stop_ LIFERING_GUARDED_BY(stop_mutex_);
};

using holding_ptr = std::shared_ptr<holding>;

}  // namespace lifering::ownership_detail
