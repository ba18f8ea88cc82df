// The thread "lifering-calls", on which the application gets the answers that were not ready.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <deque>
#include <exception>
#include <functional>
#include <memory>
#include <thread>
#include <utility>

#include "base/fork.hpp"
#include "base/mutex.hpp"
#include "base/thread.hpp"

namespace lifering::base {

/// Runs tasks in order, with the signal mask of the thread that has made this object. The queue
/// needs no limit, since it has at most one task for each call that the application has made.
/// Thread-safe.
class callback_thread {
 public:
  /// `on_throw` gets the exceptions of the tasks, on this thread.
  explicit callback_thread(std::function<void(std::exception_ptr)> on_throw)
      : queue_(std::make_shared<queue>(std::move(on_throw))) {}

  /// Runs the remaining tasks. If one of them destroys this object, the thread ends by itself.
  ~callback_thread() {
    {
      const unique_lock lock(queue_->mutex_);
      queue_->is_closed_ = true;
      queue_->has_task_.notify_one();
    }
    if (thread_.get_id() == std::this_thread::get_id()) thread_.detach();
  }

  /// Starts the thread unless it runs, so that a member whose calls all block never has it. Throws
  /// std::system_error if the system has no thread to spare.
  void start() {
    const unique_lock lock(queue_->mutex_);
    if (thread_.joinable()) return;
    thread_ = start_thread("lifering-calls", mask_, [queue = queue_] { queue->run(); });
  }

  /// Call start() first. Never waits, so the caller may hold a lock.
  void post(std::function<void()> task) {
    const unique_lock lock(queue_->mutex_);
    queue_->tasks_.push_back(std::move(task));
    ++queue_->posted_;
    queue_->has_task_.notify_one();
  }

  /// Waits until the tasks that were posted so far have ended. In a task, or in a forked child, it
  /// returns at once.
  void flush() {
    if (process_.is_forked_child()) return;
    unique_lock lock(queue_->mutex_);
    if (thread_.get_id() == std::this_thread::get_id()) return;
    const std::uint64_t last = queue_->posted_;
    while (queue_->ended_ < last)
      queue_->has_ended_.wait(lock);
  }

 private:
  /// The thread shares the ownership of this, because a task may destroy the callback_thread.
  struct queue {
    explicit queue(std::function<void(std::exception_ptr)> on_throw)
        : on_throw_(std::move(on_throw)) {}

    void run() {
      unique_lock lock(mutex_);
      for (;;) {
        while (tasks_.empty() && !is_closed_)
          has_task_.wait(lock);
        if (tasks_.empty()) return;
        std::function<void()> task = std::move(tasks_.front());
        tasks_.pop_front();
        lock.unlock();
        try {
          std::exchange(task, nullptr)();  // What the task owns is destroyed without the lock, too.
        } catch (...) {
          on_throw_(std::current_exception());
        }
        lock.lock();
        ++ended_;
        has_ended_.notify_all();
      }
    }

    const std::function<void(std::exception_ptr)> on_throw_;
    mutex mutex_;
    std::condition_variable has_task_;
    std::condition_variable has_ended_;
    std::deque<std::function<void()>> tasks_ LIFERING_GUARDED_BY(mutex_);
    std::uint64_t posted_ LIFERING_GUARDED_BY(mutex_) = 0;
    std::uint64_t ended_ LIFERING_GUARDED_BY(mutex_) = 0;
    bool is_closed_ LIFERING_GUARDED_BY(mutex_) = false;
  };

  const fork_detector process_;
  const signal_mask mask_ = signal_mask::of_this_thread();
  const std::shared_ptr<queue> queue_;
  std::jthread thread_;  ///< Guarded by the queue's mutex.
};

}  // namespace lifering::base
