// Threads for the application's functions, which may block. They are started as they are needed.
#pragma once

#include <pthread.h>

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "base/signals_blocked.hpp"

namespace lifering::shards::detail {

class thread_pool {
 public:
  /// At most `limit` tasks run at once. A task that has run for `hung_after` no longer counts.
  thread_pool(const char* name, std::size_t limit,
              std::chrono::milliseconds hung_after = std::chrono::years{10})
      : name_(name), limit_(limit), hung_after_(hung_after) {
    const std::lock_guard lock(mutex_);
    add_thread();
  }
  ~thread_pool() { finish(); }

  /// After finish() has been called, the task is dropped.
  void post(std::function<void()> task) {
    const std::lock_guard lock(mutex_);
    if (finishing_) return;
    tasks_.push_back(std::move(task));
    changed_.notify_one();
  }

  /// Runs the remaining tasks and ends the threads.
  void finish() {
    std::unique_lock lock(mutex_);
    finishing_ = true;
    changed_.notify_all();
    while (!threads_.empty()) {  // A remaining task may add a thread.
      std::vector<std::jthread> ending = std::exchange(threads_, {});
      lock.unlock();
      ending.clear();
      lock.lock();
    }
  }

 private:
  using clock = std::chrono::steady_clock;
  static constexpr std::size_t hung_threads_max = 1024;

  void add_thread() {
    const base::signals_blocked blocked;
    threads_.emplace_back([this] { work(); });
    ++idle_;
  }

  void work() {
    pthread_setname_np(pthread_self(), name_);
    std::unique_lock lock(mutex_);
    while (!finishing_ || !tasks_.empty()) {
      if (tasks_.empty()) {
        changed_.wait(lock);
      } else if (const auto free_at = next_start(); clock::now() < free_at) {
        changed_.wait_until(lock, free_at);
      } else {
        run_next(lock);
      }
    }
    --idle_;
    changed_.notify_all();  // Others may be waiting for their turn at a task that we have run.
  }

  clock::time_point next_start() const {
    return running_.size() < limit_ ? clock::time_point()
                                    : running_[running_.size() - limit_] + hung_after_;
  }

  void run_next(std::unique_lock<std::mutex>& lock) {
    std::function<void()> task = std::move(tasks_.front());
    tasks_.pop_front();
    const auto began = running_.emplace_back(clock::now());
    try {
      // One thread is kept spare, so that a new task never waits for a hung one.
      if (--idle_ == 0 && running_.size() < limit_ + hung_threads_max) add_thread();
    } catch (const std::system_error&) {
      // The system has no more threads. The tasks share those that we have.
    }
    if (!tasks_.empty()) changed_.notify_one();
    lock.unlock();
    std::exchange(task, nullptr)();  // What the task owns is destroyed without the lock, too.
    lock.lock();
    running_.erase(std::ranges::find(running_, began));
    ++idle_;
  }

  const char* const name_;
  const std::size_t limit_;
  const std::chrono::milliseconds hung_after_;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<std::function<void()>> tasks_;
  std::vector<clock::time_point> running_;  ///< When each running task began, the oldest first.
  std::size_t idle_ = 0;                    ///< Threads that run no task.
  bool finishing_ = false;
  std::vector<std::jthread> threads_;
};

}  // namespace lifering::shards::detail
