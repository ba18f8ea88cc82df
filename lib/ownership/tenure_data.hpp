// The data behind a lifering::tenure. The application's threads read it without a lock, except for
// the stop source.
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

/// The time until which all tenures of this member are valid. It is thread-safe.
class lease_validity {
 public:
  /// A thread that sees the validity expire sets its end to 0. So a concurrent extend() fails, and
  /// can't revive a tenure that the application has already seen as invalid.
  bool covers(base::time_point now) noexcept {
    base::time_point end = end_;
    while (now >= end) {
      if (end_.compare_exchange_weak(end, {})) return false;
    }
    return true;
  }

  /// Moves the end to `until` and returns true, unless the validity has expired or would be over by
  /// `now`. In that case it sets the end to 0.
  bool extend(base::time_point until, base::time_point now) noexcept {
    base::time_point end = end_;
    if (now < end && now < until && end_.compare_exchange_strong(end, until)) return true;
    end_ = base::time_point{};
    return false;
  }

  /// Begins a new period after an expiry. No tenure may be live at this moment.
  void restart(base::time_point until) noexcept { end_ = until; }

 private:
  std::atomic<base::time_point> end_{};
};

struct tenure_data {
  tenure_data(std::string name, std::uint64_t number, std::shared_ptr<lease_validity> of_member)
      : key(std::move(name)), fencing_token(number), validity(std::move(of_member)) {}

  /// `validity` must be read first, because `is_live` is cleared before restart() is called.
  bool is_valid(base::time_point now) const noexcept { return validity->covers(now) && is_live; }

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
  /// Replaces the stop source, for a key that is served again after a stop request.
  void renew_stop() {
    std::stop_source fresh;
    const base::unique_lock lock(stop_mutex_);
    stop_.swap(fresh);
  }

  const std::string key;
  const std::uint64_t fencing_token;
  const std::shared_ptr<lease_validity> validity;
  std::atomic<bool> is_live{true};  ///< False while the key is released, lost or paused.
  std::atomic<bool> are_guards_valid{true};
  std::atomic<std::size_t> guards{0};
  std::atomic<std::size_t> late_guards{0};  ///< The guards that began while the shard was draining.
  std::any state;

 private:
  mutable base::mutex stop_mutex_;
  std::stop_source stop_ LIFERING_GUARDED_BY(stop_mutex_);
};

using tenure_data_ptr = std::shared_ptr<tenure_data>;

}  // namespace lifering::ownership_detail
