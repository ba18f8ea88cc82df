// The threads that call a cache's loader. They are started as they are needed.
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

class loader_pool {
 public:
  /// At most `limit` jobs run at once. A job that has run for `timeout` is taken to hang, and no
  /// longer counts.
  loader_pool(std::size_t limit, std::chrono::milliseconds timeout)
      : limit_(limit), timeout_(timeout) {
    const std::lock_guard lock(mutex_);
    add_thread();
  }
  ~loader_pool() { stop(); }

  void post(std::function<void()> job) {
    const std::lock_guard lock(mutex_);
    if (stopping_) return;
    jobs_.push_back(std::move(job));
    changed_.notify_one();
  }

  /// Drops the queued jobs, and waits for the running ones.
  void stop() {
    std::unique_lock lock(mutex_);
    stopping_ = true;
    const auto dropped = std::exchange(jobs_, {});
    changed_.notify_all();
    lock.unlock();
    threads_.clear();
  }

 private:
  using clock = std::chrono::steady_clock;
  static constexpr std::size_t hung_threads_max = 1024;

  void add_thread() {
    const base::signals_blocked blocked;
    threads_.emplace_back([this] { work(); });
  }

  void work() {
    pthread_setname_np(pthread_self(), "lifering-load");
    for (std::unique_lock lock(mutex_); !stopping_;) {
      if (jobs_.empty()) {
        changed_.wait(lock);
      } else if (const auto free_at = next_start(); clock::now() < free_at) {
        changed_.wait_until(lock, free_at);
      } else {
        run_next(lock);
      }
    }
  }

  clock::time_point next_start() const {
    return running_.size() < limit_ ? clock::time_point()
                                    : running_[running_.size() - limit_] + timeout_;
  }

  void run_next(std::unique_lock<std::mutex>& lock) {
    std::function<void()> job = std::move(jobs_.front());
    jobs_.pop_front();
    const auto began = running_.emplace_back(clock::now());
    try {
      // One thread is kept spare, so that a new job never waits for a hung one.
      if (running_.size() == threads_.size() && threads_.size() < limit_ + hung_threads_max) {
        add_thread();
      }
    } catch (const std::system_error&) {
      // The system has no more threads. The jobs share those that we have.
    }
    if (!jobs_.empty()) changed_.notify_one();
    lock.unlock();
    std::exchange(job, nullptr)();
    lock.lock();
    running_.erase(std::ranges::find(running_, began));
  }

  const std::size_t limit_;
  const std::chrono::milliseconds timeout_;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<std::function<void()>> jobs_;
  std::vector<clock::time_point> running_;  ///< When each running job began, the oldest first.
  bool stopping_ = false;
  std::vector<std::jthread> threads_;
};

}  // namespace lifering::shards::detail
