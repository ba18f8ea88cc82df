// The threads that run the tenants' functions.
#pragma once

#include <chrono>
#include <deque>
#include <functional>
#include <thread>
#include <utility>

#include "base/system/clock_and_seed.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread_pool.hpp"

namespace lifering::tenants_detail {

/// Runs tasks in order, on few threads. Most take far less time than waking a thread does. So one
/// thread runs them all, and another joins only when a task has had to wait. Thread-safe.
class workers {
 public:
  explicit workers(unsigned threads_max) : threads_max_(threads_max) {}

  void post(std::function<void()> task) {
    base::unique_lock lock(mutex_);
    tasks_.push_back({std::move(task), base::boot_time()});
    if (runners_ == 0) {
      ++runners_;
      lock.unlock();
      pool_.post([this] { run(); });
    } else if (!std::exchange(is_watched_, true)) {
      lock.unlock();
      pool_.post([this] { watch(); });
    }
  }

  /// Waits for the tasks that have been posted, and ends the threads.
  void finish() { pool_.finish(0, std::chrono::years{1}); }

 private:
  /// For how long a task waits behind others before it gets a thread of its own.
  static constexpr std::chrono::milliseconds patience{1};

  struct queued_task {
    std::function<void()> run;
    base::time_point posted;
  };

  void run() {
    base::unique_lock lock(mutex_);
    while (!tasks_.empty()) {
      std::function<void()> task = std::move(tasks_.front().run);
      tasks_.pop_front();
      lock.unlock();
      std::exchange(task, nullptr)();
      lock.lock();
    }
    --runners_;
  }

  /// Adds threads as long as tasks are waiting.
  void watch() {
    for (;;) {
      std::this_thread::sleep_for(patience);
      const base::unique_lock lock(mutex_);
      is_watched_ = !tasks_.empty();
      if (!is_watched_) return;
      if (runners_ >= threads_max_ || base::boot_time() < tasks_.front().posted + patience)
        continue;
      ++runners_;
      pool_.post([this] { run(); });
    }
  }

  const unsigned threads_max_;
  base::mutex mutex_;
  std::deque<queued_task> tasks_ LIFERING_GUARDED_BY(mutex_);
  unsigned runners_ LIFERING_GUARDED_BY(mutex_) = 0;     ///< The threads in run(), or on their way.
  bool is_watched_ LIFERING_GUARDED_BY(mutex_) = false;  ///< A thread is in watch().
  base::thread_pool pool_{"lifering-change"};
};

}  // namespace lifering::tenants_detail
