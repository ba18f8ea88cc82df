// The data behind a lifering::tenure, which is one period in which this member holds a key. The
// application's threads read it without a lock, except for the stop source.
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

/// The time until which this member's lease lets it use its keys. It is thread-safe.
class lease_validity {
 public:
  /// Whether the lease is still valid at `now`. If not, this sets the end to 0, so that a
  /// concurrent extend() fails and can't revive a key that the application has already seen as
  /// invalid.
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

  /// Makes the lease valid again after it has expired. The caller must first have cleared
  /// tenure_data::is_live for all keys, so that they don't become valid again automatically.
  void restart(base::time_point until) noexcept { end_ = until; }

 private:
  std::atomic<base::time_point> end_{};
};

/// What the state machine and the application's threads share about one held key.
struct tenure_data {
  tenure_data(std::string name, std::uint64_t number, std::shared_ptr<lease_validity> of_member)
      : key(std::move(name)), fencing_token(number), validity(std::move(of_member)) {}

  /// Whether the key may be used now. The lease must be checked before `is_live`. In the other
  /// order, we could read `is_live` just before the lease expires, and the lease just after it is
  /// renewed.
  bool is_valid(base::time_point now) const noexcept { return validity->covers(now) && is_live; }

  /// Whether requests are running on the key, and may still use it.
  bool has_valid_guards() const noexcept { return guards > 0 && are_guards_valid; }
  /// Counts requests that begin on the key. `are_late` means that its shard is already draining.
  void add_guards(std::size_t count, bool are_late) noexcept {
    guards += count;
    if (are_late) late_guards += count;
  }
  /// Counts a request as ended. `is_late` must be what was passed to add_guards().
  void end_guard(bool is_late) noexcept {
    if (is_late) --late_guards;
    --guards;
  }

  /// The stop source through which we signal the application to stop its work on the key.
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
  /// Until when this member's lease lets it use its keys. All keys share this object.
  const std::shared_ptr<lease_validity> validity;
  /// False once the key is released or lost, and from the end of the lease until the key resumes.
  std::atomic<bool> is_live{true};
  /// Cleared when we stop waiting for the key's running requests. They may then no longer use the
  /// key.
  std::atomic<bool> are_guards_valid{true};
  /// The number of requests running on the key. Each holds a lifering::guard.
  std::atomic<std::size_t> guards{0};
  /// How many of those requests began while the shard was draining. A move waits longer for them.
  std::atomic<std::size_t> late_guards{0};
  std::any state;  ///< The application's own data for the key.

 private:
  mutable base::mutex stop_mutex_;
  std::stop_source stop_ LIFERING_GUARDED_BY(stop_mutex_);
};

using tenure_data_ptr = std::shared_ptr<tenure_data>;

}  // namespace lifering::ownership_detail
