// The inputs and the deadline of a thread that drives a state machine.
#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "base/system/clock_and_seed.hpp"
#include "base/system/poller.hpp"
#include "base/threads/mutex.hpp"

namespace lifering::base {

/// Thread-safe. post() and close() never block, so their caller may hold a lock.
class mailbox {
 public:
  /// Does what is due, and returns the steady_now() at which it must be called again, or `never`.
  using step = std::function<time_point()>;

  /// Makes run() call `task`, and then its step. After close(), the task is dropped.
  void post(std::function<void()> task) {
    unique_lock lock(mutex_);
    if (is_closed_) return;
    if (task) tasks_.push_back(std::move(task));
    if (std::exchange(has_news_, true)) return;
    if (!poller_) return changed_.notify_one();
    const auto waiting = poller_;
    lock.unlock();  // The woken thread may preempt this one.
    waiting->interrupt();
  }

  void wake() { post(nullptr); }

  /// For a step that waits in this poller, and returns a time that has passed.
  void interrupt_with(std::shared_ptr<const poller> waiting) {
    const unique_lock lock(mutex_);
    poller_ = std::move(waiting);
  }

  /// Makes run() return after its current call.
  void close() {
    unique_lock lock(mutex_);
    is_closed_ = true;
    changed_.notify_one();
    if (poller_) std::exchange(poller_, nullptr)->interrupt();
    const auto dropped = std::move(tasks_);
    lock.unlock();
  }

  /// Calls `advance` immediately, after the posted tasks, and at its deadline. It may be early.
  void run(const step& advance) {
    for (time_point deadline{};; deadline = advance()) {
      run_tasks(deadline);
      if (is_closed()) return;
    }
  }

  /// Runs the posted tasks. Waits until `deadline` for news, and by default not at all.
  void run_tasks(time_point deadline = {}) {
    for (const auto& task : take(deadline))
      if (!is_closed()) task();
  }

  bool is_closed() const noexcept { return is_closed_; }

 private:
  std::vector<std::function<void()>> take(time_point deadline) {
    // The steady clock stops while the host is suspended, and a remote deadline could overflow.
    const duration wait = deadline == time_point{} ? duration::zero()
                                                   : std::min<duration>(deadline - steady_now(),
                                                                        std::chrono::minutes(1));
    unique_lock lock(mutex_);
    if (wait > duration::zero()) {
      changed_.wait_for(lock, wait,
                        [this]() LIFERING_REQUIRES(mutex_) { return has_news_ || is_closed_; });
    }
    has_news_ = false;
    return std::exchange(tasks_, {});
  }

  mutable mutex mutex_;
  std::condition_variable changed_;
  std::vector<std::function<void()>> tasks_ LIFERING_GUARDED_BY(mutex_);
  std::shared_ptr<const poller> poller_ LIFERING_GUARDED_BY(mutex_);
  bool has_news_ LIFERING_GUARDED_BY(mutex_) = false;
  std::atomic<bool> is_closed_{false};  ///< It changes only under the mutex.
};

}  // namespace lifering::base
