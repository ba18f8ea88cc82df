// Threads for tasks that may block. A task never waits for another while the limit isn't reached.
#pragma once

#include <pthread.h>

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
  thread_pool(const char* name, std::size_t threads_max) : name_(name), threads_max_(threads_max) {
    add_thread();
  }
  ~thread_pool() { finish(); }

  void post(std::function<void()> task) {
    const std::lock_guard lock(mutex_);
    tasks_.push_back(std::move(task));
    changed_.notify_one();
    if (tasks_.size() + running_ <= threads_.size() || threads_.size() == threads_max_) return;
    try {
      add_thread();
    } catch (const std::system_error&) {
      // The system has no more threads, so the task waits for one of those that we have.
    }
  }

  /// Runs the remaining tasks and ends the threads. No post() may follow or overlap.
  void finish() {
    std::unique_lock lock(mutex_);
    finishing_ = true;
    changed_.notify_all();
    lock.unlock();
    threads_.clear();
  }

 private:
  void add_thread() {
    const base::signals_blocked blocked;
    threads_.emplace_back([this] { work(); });
  }

  void work() {
    pthread_setname_np(pthread_self(), name_);
    for (std::unique_lock lock(mutex_);; --running_) {
      changed_.wait(lock, [this] { return finishing_ || !tasks_.empty(); });
      if (tasks_.empty()) return;
      std::function<void()> task = std::move(tasks_.front());
      tasks_.pop_front();
      ++running_;
      lock.unlock();
      std::exchange(task, nullptr)();  // What the task owns is destroyed without the lock, too.
      lock.lock();
    }
  }

  const char* const name_;
  const std::size_t threads_max_;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<std::function<void()>> tasks_;
  std::size_t running_ = 0;
  bool finishing_ = false;
  std::vector<std::jthread> threads_;
};

}  // namespace lifering::shards::detail
