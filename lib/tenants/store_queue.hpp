// The threads that call the state store. Saves that wait at the same time share one call.
#pragma once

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
    state_write write;  ///< If `write.new_version` is 0, the job loads `write.key` instead.
    /// An earlier store call that included this tenant has failed, perhaps because of this tenant.
    /// So this job is not combined with others, and such jobs may use only half of the threads.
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
    const base::unique_lock lock(mutex_);
    const kind job_kind = added.is_suspect               ? suspects
                          : added.write.new_version != 0 ? saves
                                                         : loads;
    queues_[job_kind].push_back(std::move(added));
    const std::size_t size = queues_[job_kind].size();
    if (job_kind != saves || size == 1 || size == writes_to_gather) has_job_.notify_one();
  }

 private:
  enum kind : std::size_t { loads, saves, suspects, none };
  /// The most writes, and roughly the most bytes, that share one call of the store.
  static constexpr std::size_t writes_per_call_max = 64;
  static constexpr std::size_t bytes_per_call_max = 1 << 20;
  /// While one save call is running, further writes are collected for the next, since one large
  /// call is cheaper than many small ones. That call starts early once this many writes are queued,
  /// or once the first has waited for `gather_time`.
  static constexpr std::size_t writes_to_gather = 16;
  static constexpr std::chrono::milliseconds gather_time{2};

  /// Whether a thread may start a store call for the jobs in that queue now.
  bool may_begin(kind from) const LIFERING_REQUIRES(mutex_) {
    const std::deque<job>& jobs = queues_[from];
    if (jobs.empty()) return false;
    if (from == suspects) return running_calls_[from] * 2 < options_.store_threads;
    return from == loads || running_calls_[from] == 0 || jobs.size() >= writes_to_gather ||
           base::boot_time() >= jobs.front().queued + gather_time;
  }

  /// The queue whose first job has waited longest.
  kind next_queue() const LIFERING_REQUIRES(mutex_) {
    kind best = none;
    for (const kind each : {loads, saves, suspects}) {
      if (!may_begin(each)) continue;
      if (best == none || queues_[each].front().queued < queues_[best].front().queued) best = each;
    }
    return best;
  }

  /// The loop of each thread, which takes queued jobs and calls the store for them.
  void work() {
    for (base::unique_lock lock(mutex_);;) {
      const kind from = next_queue();
      if (from == none && is_stopped_) return;
      if (from == none) {
        queues_[saves].empty() ? has_job_.wait(lock) : void(has_job_.wait_for(lock, gather_time));
        continue;
      }
      std::vector<job> jobs;
      std::size_t bytes = 0;
      do {
        bytes += jobs.emplace_back(std::move(queues_[from].front())).write.bytes.size();
        queues_[from].pop_front();
      } while (from == saves && !queues_[from].empty() && jobs.size() < writes_per_call_max &&
               bytes < bytes_per_call_max);
      ++running_calls_[from];
      if (!queues_[saves].empty()) has_job_.notify_one();
      lock.unlock();
      perform(std::move(jobs));
      lock.lock();
      --running_calls_[from];
    }
  }

  void perform(std::vector<job> jobs) {
    std::vector<state_record> records(jobs.size());
    std::vector<state_write> writes;
    for (const job& each : jobs)
      writes.push_back(each.write);
    const auto call = [&] {
      if (writes[0].new_version == 0) {
        records[0] = base::value_or_throw(
            store_->load(options_.name, writes[0].key, options_.store_timeout));
        return;
      }
      const auto made =
          base::value_or_throw(store_->save(options_.name, writes, options_.store_timeout));
      for (std::size_t i = 0; i < jobs.size(); ++i)
        records[i].version = made.at(i) ? writes[i].new_version : 0;
    };
    // Fail jobs that have been queued for longer than `store_timeout` without calling the store.
    // Otherwise they would pile up while the store hangs.
    const bool is_late = base::boot_time() > jobs.back().queued + options_.store_timeout;
    const result<> ended =
        is_late ? result<>{errc::unreachable,
                           "the calls before this one have taken longer than store_timeout"}
                : base::run_catching(call);
    for (std::size_t i = 0; i < jobs.size(); ++i)
      jobs[i].done({ended, std::move(records[i])});
  }

  const std::shared_ptr<state_store> store_;
  const tenants_options& options_;
  base::mutex mutex_;
  std::condition_variable has_job_;
  std::array<std::deque<job>, none> queues_ LIFERING_GUARDED_BY(mutex_);
  /// The number of running store calls for each queue.
  std::array<unsigned, none> running_calls_ LIFERING_GUARDED_BY(mutex_){};
  bool is_stopped_ LIFERING_GUARDED_BY(mutex_) = false;
  std::vector<std::jthread> threads_;
};

}  // namespace lifering::tenants_detail
