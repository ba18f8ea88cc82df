// Decides which loads and saves share a call of the state store, and when that call begins. It uses
// no thread and no clock.
#pragma once

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <deque>
#include <lifering/tenants.hpp>
#include <set>
#include <vector>

#include "base/time.hpp"
#include "tenants/admission.hpp"

namespace lifering::tenants_detail {

struct activation;

/// The tenants that wait for a load or a save.
class store_queue {
 public:
  /// The most tenants, and roughly the most bytes, that share one call.
  static constexpr std::size_t max_tenants_per_call = 64;
  static constexpr std::size_t max_bytes_per_call = 1 << 20;
  /// Group commit. While one call is running, the next one waits until it has this many tenants, or
  /// until the first has waited for `coalesce_time`. One large call is cheaper than many small
  /// ones.
  static constexpr std::size_t tenants_to_coalesce = 16;
  static constexpr std::chrono::milliseconds coalesce_time{10};

  /// Only tenants in the same lane share a call.
  struct lane_id {
    bool is_save = false;
    /// The tenant's last such call has failed, perhaps because of this tenant. Suspects may use
    /// only half of the store threads.
    bool is_suspect = false;
  };
  struct job {
    activation* tenant;
    /// The size of a save. For a load, the memory to reserve when the load begins. It stays
    /// reserved until change_reservation() releases it.
    std::size_t bytes;
    bool is_final;  ///< Whether the batch needs no further call after this one.
    /// When the batch's oldest request arrived. Jobs are served in this order, so a request that
    /// has waited for its tenant's previous batch doesn't wait for the whole queue again.
    base::time_point arrived;
    /// When the tenant began to wait for a worker. The backlog's age counts from here, because one
    /// flooded tenant's old requests must not make a burst of the others look like an overload.
    base::time_point batch_began;
    base::time_point queued;
  };
  struct call {
    lane_id lane{};
    std::vector<activation*> tenants{};
    base::time_point batch_began{};  ///< The earliest among its jobs.
    std::size_t final_jobs = 0;
  };

  explicit store_queue(const tenants_options& options) : options_(options) {}

  void add(const job& added, lane_id to) {
    if (size_++ == 0) drain_.start(added.queued);
    auto& jobs = lane_of(to).jobs;
    jobs.insert(std::ranges::upper_bound(jobs, added.arrived, {}, &job::arrived), added);
  }

  /// Removes the waiting tenants for which `is_unwanted` returns true.
  void remove_if(const auto& is_unwanted) {
    for (lane& each : lanes_)
      size_ -= std::erase_if(each.jobs, [&](const job& one) { return is_unwanted(one.tenant); });
  }

  void change_reservation(std::size_t from, std::size_t to) { reserved_bytes_ += to - from; }

  /// Whether loads wait for memory although the store has nothing to do.
  bool is_limited_by_memory() const { return running_.empty() && lacks_memory(lanes_[0]); }

  /// Whether all jobs fit into one round of small calls. A slow store then has a high latency, but
  /// is not overloaded.
  bool keeps_up() const {
    const bool are_calls_small =
        !are_states_large_ && size_ < options_.store_threads * max_tenants_per_call / 2;
    return (running_.size() < options_.store_threads || are_calls_small) &&
           !lacks_memory(lanes_[0]);
  }

  /// What a load or a save would wait for. It includes the running calls, because in an overload
  /// they become larger, and so slower, before a queue forms.
  backlog ahead(base::time_point now) const {
    if (size_ == 0) return {};
    base::time_point oldest = running_.empty() ? now : *running_.begin();
    for (const lane& each : lanes_) {
      if (!each.jobs.empty()) oldest = std::min(oldest, each.jobs.front().batch_began);
    }
    return {now - oldest, drain_.time_for(size_, now)};
  }

  /// When the next call may begin.
  base::time_point next_call_at() const {
    base::time_point first = base::never;
    for (const lane& each : lanes_)
      first = std::min(first, ready_at(each));
    return first;
  }

  /// Requires that next_call_at() has come. The oldest batch goes first, so a batch that has waited
  /// for its load doesn't wait again for its save.
  call begin_call(base::time_point now) {
    lane& from = *std::ranges::min_element(lanes_, {}, [&](const lane& each) {
      return ready_at(each) <= now ? each.jobs.front().arrived : base::never;
    });
    call made{from.id, {}, now};
    // A call takes only its share of the work, because all its tenants wait for the whole call.
    const std::size_t share = std::max(size_ / options_.store_threads, tenants_to_coalesce);
    std::size_t bytes = 0;
    while (!from.jobs.empty() && made.tenants.size() < std::min(from.tenants_per_call, share) &&
           bytes < max_bytes_per_call && !lacks_memory(from)) {
      const job& next = from.jobs.front();
      made.tenants.push_back(next.tenant);
      made.batch_began = std::min(made.batch_began, next.batch_began);
      (from.id.is_save ? bytes : reserved_bytes_) += next.bytes;
      made.final_jobs += next.is_final;
      from.jobs.pop_front();
    }
    if (from.id.is_save) are_states_large_ = bytes >= max_bytes_per_call;
    ++from.running_calls;
    running_.insert(made.batch_began);
    return made;
  }

  void end_call(const call& ended, bool has_succeeded, base::time_point now) {
    lane& from = lane_of(ended.lane);
    --from.running_calls;
    running_.erase(running_.find(ended.batch_began));
    size_ -= ended.tenants.size();
    if (has_succeeded && ended.final_jobs > 0) drain_.count(ended.final_jobs, now);
    if (!from.id.is_suspect) return;
    from.tenants_per_call = std::clamp<std::size_t>(
        has_succeeded ? 2 * from.tenants_per_call : ended.tenants.size() / 2, 1,
        max_tenants_per_call);
  }

 private:
  struct lane {
    lane_id id;
    std::deque<job> jobs{};  ///< Sorted by job::arrived.
    unsigned running_calls = 0;
    /// For suspects, each failed call halves it and each successful call doubles it. So a tenant
    /// that the store rejects is soon alone, and the many suspects of an outage soon share calls
    /// again.
    std::size_t tenants_per_call = max_tenants_per_call;
  };

  lane& lane_of(lane_id id) { return lanes_[(id.is_suspect ? 2U : 0U) + (id.is_save ? 1U : 0U)]; }

  /// Whether the lane's next job is a load that must wait until memory is released.
  bool lacks_memory(const lane& from) const {
    const std::size_t limit =
        std::max(options_.max_memory / 2, options_.store_threads * options_.max_state_size);
    return !from.id.is_save && !from.jobs.empty() && from.jobs.front().bytes > 0 &&
           reserved_bytes_ >= limit;
  }

  base::time_point ready_at(const lane& from) const {
    const unsigned suspect_calls = lanes_[2].running_calls + lanes_[3].running_calls;
    if (from.jobs.empty() || running_.size() == options_.store_threads || lacks_memory(from))
      return base::never;
    const base::time_point queued = from.jobs.front().queued;
    if (from.id.is_suspect)
      return 2 * suspect_calls < options_.store_threads ? queued : base::never;
    const bool must_coalesce = from.running_calls > 0 && from.jobs.size() < tenants_to_coalesce;
    if (!must_coalesce) return queued;
    return std::ranges::min_element(from.jobs, {}, &job::queued)->queued + coalesce_time;
  }

  const tenants_options& options_;
  std::array<lane, 4> lanes_{{{{false, false}}, {{true, false}}, {{false, true}}, {{true, true}}}};
  std::multiset<base::time_point> running_;  ///< The call::batch_began of each running call.
  std::size_t size_ = 0;                     ///< The tenants in all lanes and running calls.
  std::size_t reserved_bytes_ = 0;
  bool are_states_large_ = false;  ///< The last save has reached `max_bytes_per_call`.
  drain_rate drain_;               ///< In batches that need no further call.
};

}  // namespace lifering::tenants_detail
