// The threads that call the state store. Loads that wait at the same time share one call, and so do
// saves.
#pragma once

#include <algorithm>
#include <array>
#include <condition_variable>
#include <deque>
#include <functional>
#include <lifering/tenants.hpp>
#include <memory>
#include <thread>
#include <utility>
#include <vector>

#include "base/run_catching.hpp"
#include "base/system/clock_and_seed.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread.hpp"

namespace lifering::tenants_detail {

/// Queues the loads and saves of tenants, and performs them on its own threads.
class store_queue {
 public:
  /// One load or save of one tenant's record.
  struct job {
    state_query query{};  ///< For a load.
    state_write write{};  ///< For a save. Otherwise `new_version` is 0.
    /// The last such call that included this tenant has failed, perhaps because of this tenant. So
    /// this job is combined only with other suspects, and those may use only half of the threads.
    bool is_suspect = false;
    /// Called with the loaded record. After a save only `version` is set, to 0 if the save was
    /// refused.
    std::function<void(result<state_record>)> done;
    base::time_point queued = base::boot_time();
  };

  store_queue(std::shared_ptr<state_store> store, const tenants_options& options)
      : store_(std::move(store)), options_(options) {}

  void start() {
    while (threads_.size() < options_.store_threads) {
      threads_.push_back(base::start_thread("lifering-state", base::signal_mask::of_this_thread(),
                                            [this] { work(); }));
    }
  }

  /// Finishes the queued jobs, and joins the threads.
  void stop() {
    base::unique_lock lock(mutex_);
    is_stopped_ = true;
    has_job_.notify_all();
    lock.unlock();
    threads_.clear();
  }

  void add(job added) {
    base::unique_lock lock(mutex_);
    lane& to = lanes_[(added.is_suspect ? 2U : 0U) + (added.write.new_version != 0 ? 1U : 0U)];
    to.jobs.push_back(std::move(added));
    const bool must_wake = to.jobs.size() == 1 || to.jobs.size() == to.enough();
    lock.unlock();
    if (must_wake) has_job_.notify_one();
  }

 private:
  /// The most jobs, and roughly the most bytes, that share one call of the store.
  static constexpr std::size_t jobs_per_call_max = 64;
  static constexpr std::size_t bytes_per_call_max = 1 << 20;
  /// While one call is running, further jobs are collected for the next, since one large call is
  /// cheaper than many small ones. That call starts early once this many jobs are queued, or once
  /// the first has waited for `gather_time`.
  static constexpr std::size_t jobs_to_gather = 16;
  static constexpr std::chrono::milliseconds gather_time{10};
  static constexpr std::chrono::milliseconds expectation_time_max{1};

  /// The jobs that may share a call.
  struct lane {
    bool has_suspects;
    std::deque<job> jobs{};
    unsigned running_calls = 0;
    /// For suspects it is halved by each failed call and doubled by each other. So a tenant that
    /// the store rejects is soon alone, and the many suspects of an outage soon share calls again.
    std::size_t jobs_per_call = jobs_per_call_max;
    /// The clients of a call that has just ended often come again at once. So the next call waits
    /// until this many jobs are queued, but not beyond `expected_until`.
    std::size_t expected = 0;
    base::time_point expected_until{};

    /// With this many jobs, a call need not wait.
    std::size_t enough() const {
      return running_calls == 0 ? std::min(expected, jobs_to_gather) : jobs_to_gather;
    }
  };

  /// When a thread may start a store call for the jobs in that lane.
  base::time_point ready_at(const lane& from) const LIFERING_REQUIRES(mutex_) {
    if (from.jobs.empty()) return base::never;
    const base::time_point queued = from.jobs.front().queued;
    if (from.has_suspects) {
      const unsigned running = lanes_[2].running_calls + lanes_[3].running_calls;
      return running * 2 < options_.store_threads ? queued : base::never;
    }
    if (from.jobs.size() >= from.enough() || is_stopped_) return queued;
    const base::time_point latest = queued + gather_time;
    return from.running_calls == 0 ? std::clamp(from.expected_until, queued, latest) : latest;
  }

  static std::size_t size_of(const state_write& write) {
    std::size_t bytes = write.state.size();
    for (const stored_answer& each : write.answers)
      bytes += each.bytes.size();
    return bytes;
  }

  /// The loop of each thread, which takes queued jobs and calls the store for them.
  void work() {
    const auto has_jobs = [](const lane& each) { return !each.jobs.empty(); };
    for (base::unique_lock lock(mutex_);;) {
      lane* const from = &*std::ranges::min_element(
          lanes_, {},
          [this](const lane& each) LIFERING_REQUIRES(mutex_) { return ready_at(each); });
      const base::time_point ready = ready_at(*from);
      if (ready == base::never && is_stopped_) return;
      if (const base::time_point now = base::boot_time(); now < ready) {
        ready == base::never ? has_job_.wait(lock) : void(has_job_.wait_for(lock, ready - now));
        continue;
      }
      std::vector<job> jobs;
      for (std::size_t bytes = 0;
           has_jobs(*from) && jobs.size() < from->jobs_per_call && bytes < bytes_per_call_max;
           from->jobs.pop_front())
        bytes += size_of(jobs.emplace_back(std::move(from->jobs.front())).write);
      ++from->running_calls;
      if (std::ranges::any_of(lanes_, has_jobs)) has_job_.notify_one();
      lock.unlock();
      const std::size_t count = jobs.size();
      const base::time_point began = base::boot_time();
      const bool has_worked = perform(std::move(jobs));
      lock.lock();
      --from->running_calls;
      const base::time_point now = base::boot_time();
      from->expected = count + from->jobs.size();
      from->expected_until = now + std::min<base::duration>(now - began, expectation_time_max);
      if (from->has_suspects) {
        from->jobs_per_call = std::clamp<std::size_t>(
            has_worked ? 2 * from->jobs_per_call : count / 2, 1, jobs_per_call_max);
      }
    }
  }

  std::vector<state_record> load(const std::vector<job>& jobs) const {
    std::vector<state_query> queries;
    for (const job& each : jobs)
      queries.push_back(each.query);
    return base::value_or_throw(store_->load(options_.name, queries, options_.store_timeout));
  }

  std::vector<state_record> save(const std::vector<job>& jobs) const {
    std::vector<state_write> writes;
    for (const job& each : jobs)
      writes.push_back(each.write);
    std::vector<state_record> records;
    for (const bool was_made :
         base::value_or_throw(store_->save(options_.name, writes, options_.store_timeout)))
      records.push_back({was_made ? writes.at(records.size()).new_version : 0});
    return records;
  }

  /// Returns whether the call has succeeded.
  bool perform(std::vector<job> jobs) const {
    std::vector<state_record> records;
    const auto call = [&] { records = jobs[0].write.new_version == 0 ? load(jobs) : save(jobs); };
    // Fail jobs that have been queued for longer than `store_timeout` without calling the store.
    // Otherwise they would pile up while the store hangs.
    const bool is_late = base::boot_time() > jobs.back().queued + options_.store_timeout;
    result<> ended =
        is_late ? result<>{errc::unreachable,
                           "the calls before this one have taken longer than store_timeout"}
                : base::run_catching(call);
    if (ended && records.size() != jobs.size())
      ended = {errc::unreachable, "it has not returned one result for each tenant"};
    records.resize(jobs.size());
    for (std::size_t i = 0; i < jobs.size(); ++i)
      jobs[i].done({ended, std::move(records[i])});
    return static_cast<bool>(ended);
  }

  const std::shared_ptr<state_store> store_;
  const tenants_options& options_;
  base::mutex mutex_;
  std::condition_variable has_job_;
  /// Loads, saves, suspect loads and suspect saves.
  std::array<lane, 4> lanes_ LIFERING_GUARDED_BY(mutex_){{{false}, {false}, {true}, {true}}};
  bool is_stopped_ LIFERING_GUARDED_BY(mutex_) = false;
  std::vector<std::jthread> threads_;
};

}  // namespace lifering::tenants_detail
