// Decides which loads and saves share a call of the state store, and when that call begins. It uses
// no thread and no clock.
#pragma once

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <deque>
#include <lifering/tenants.hpp>
#include <vector>

#include "base/time.hpp"

namespace lifering::tenants_detail {

struct resident;

/// The tenants that wait for a load or a save.
class store_queue {
 public:
  /// The most tenants, and roughly the most bytes, that share one call.
  static constexpr std::size_t tenants_per_call_max = 64;
  static constexpr std::size_t bytes_per_call_max = 1 << 20;
  /// Group commit. While one call is running, the next one waits until it has this many tenants, or
  /// until the first has waited for `gather_time`. One large call is cheaper than many small ones.
  static constexpr std::size_t tenants_to_gather = 16;
  static constexpr std::chrono::milliseconds gather_time{10};

  /// Only tenants in the same lane share a call.
  struct lane_id {
    bool is_save = false;
    /// The tenant's last such call has failed, perhaps because of this tenant. Suspects may use
    /// only half of the store threads.
    bool is_suspect = false;
  };
  struct call {
    lane_id lane{};
    std::vector<resident*> tenants{};
    /// All its tenants have waited for longer than `store_timeout`. It must fail without being
    /// made, or a backlog would build up while the store hangs.
    bool is_late = false;
  };

  explicit store_queue(const tenants_options& options) : options_(options) {}

  void add(resident& tenant, lane_id to, std::size_t bytes, base::time_point now) {
    lane_of(to).jobs.push_back({&tenant, bytes, now});
  }

  /// When the next call may begin.
  base::time_point next_call_at() const { return ready_at(lanes_[next_lane()]); }

  /// Requires that next_call_at() has come.
  call begin_call(base::time_point now) {
    lane& from = lanes_[next_lane()];
    call made{from.id};
    std::size_t bytes = 0;
    while (!from.jobs.empty() && made.tenants.size() < from.tenants_per_call &&
           bytes < bytes_per_call_max) {
      const job& next = from.jobs.front();
      made.tenants.push_back(next.tenant);
      made.is_late = now > next.queued + options_.store_timeout;
      bytes += next.bytes;
      from.jobs.pop_front();
    }
    ++from.running_calls;
    return made;
  }

  void end_call(const call& ended, bool has_succeeded) {
    lane& from = lane_of(ended.lane);
    --from.running_calls;
    if (!from.id.is_suspect) return;
    from.tenants_per_call = std::clamp<std::size_t>(
        has_succeeded ? 2 * from.tenants_per_call : ended.tenants.size() / 2, 1,
        tenants_per_call_max);
  }

 private:
  struct job {
    resident* tenant;
    std::size_t bytes;
    base::time_point queued;
  };
  struct lane {
    lane_id id;
    std::deque<job> jobs{};
    unsigned running_calls = 0;
    /// For suspects, each failed call halves it and each successful call doubles it. So a tenant
    /// that the store rejects is soon alone, and the many suspects of an outage soon share calls
    /// again.
    std::size_t tenants_per_call = tenants_per_call_max;
  };

  lane& lane_of(lane_id id) { return lanes_[(id.is_suspect ? 2U : 0U) + (id.is_save ? 1U : 0U)]; }

  base::time_point ready_at(const lane& from) const {
    const unsigned suspect_calls = lanes_[2].running_calls + lanes_[3].running_calls;
    const unsigned calls = lanes_[0].running_calls + lanes_[1].running_calls + suspect_calls;
    if (from.jobs.empty() || calls == options_.store_threads) return base::never;
    const base::time_point queued = from.jobs.front().queued;
    if (from.id.is_suspect)
      return 2 * suspect_calls < options_.store_threads ? queued : base::never;
    const bool must_gather = from.running_calls > 0 && from.jobs.size() < tenants_to_gather;
    return must_gather ? queued + gather_time : queued;
  }

  std::size_t next_lane() const {
    const auto first =
        std::ranges::min_element(lanes_, {}, [this](const lane& each) { return ready_at(each); });
    return static_cast<std::size_t>(first - lanes_.begin());
  }

  const tenants_options& options_;
  std::array<lane, 4> lanes_{{{{false, false}}, {{true, false}}, {{false, true}}, {{true, true}}}};
};

}  // namespace lifering::tenants_detail
