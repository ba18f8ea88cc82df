// The thread "lifering-calls". It runs the application's callbacks for asynchronous calls whose
// result was not available immediately.
#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <exception>
#include <functional>
#include <memory>
#include <thread>
#include <utility>

#include "base/system/fork.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread.hpp"

namespace lifering::base {

/// Runs tasks in order, with the signal mask of the thread that has made this object. The queue
/// needs no limit, since it has at most one task for each call that the application has made.
/// Thread-safe.
class callback_thread {
 public:
  /// `on_throw` gets the exceptions of the tasks, on this thread.
  explicit callback_thread(std::function<void(std::exception_ptr)> on_throw)
      : queue_(std::make_shared<queue>(std::move(on_throw))) {}

  /// Runs the remaining tasks and joins the thread. If a task itself destroys this object, the
  /// thread is detached instead.
  ~callback_thread() {
    {
      const unique_lock lock(queue_->mutex_);
      queue_->is_closed_ = true;
      queue_->has_task_.notify_one();
    }
    if (thread_.get_id() == std::this_thread::get_id()) thread_.detach();
  }

  /// Starts the thread unless it is running. The start is lazy, so an application that makes only
  /// blocking calls doesn't get this thread. Throws std::system_error if the thread can't be
  /// created.
  void start() {
    const unique_lock lock(queue_->mutex_);
    if (thread_.joinable()) return;
    thread_ = start_thread("lifering-calls", mask_, [queue = queue_] { queue->run(); });
  }

  /// Queues a task; start() must have been called. It never blocks, so the caller may hold a lock.
  void post(std::function<void()> task) {
    const unique_lock lock(queue_->mutex_);
    queue_->tasks_.push_back(
        {is_this_thread() ? queue_->running_sequence_ : ++queue_->last_sequence_, std::move(task)});
    queue_->has_task_.notify_one();
  }

  /// Whether the calling code is running on this thread, that is, inside a task.
  bool is_this_thread() const noexcept {
    return queue_->thread_id_.load() == std::this_thread::get_id();
  }

  /// For how long the current task has been running. Zero if there is none.
  std::chrono::steady_clock::duration time_in_call() const {
    const unique_lock lock(queue_->mutex_);
    if (queue_->running_sequence_ == 0) return {};
    return std::chrono::steady_clock::now() - queue_->running_since_;
  }

  /// Waits until the tasks that were posted so far have ended, and those that they have posted.
  /// In a task, or in a forked child, it returns immediately.
  void flush() {
    if (fork_detector_.is_forked_child() || is_this_thread()) return;
    unique_lock lock(queue_->mutex_);
    const std::uint64_t last = queue_->last_sequence_;
    while (queue_->has_task_up_to(last))
      queue_->task_ended_.wait(lock);
  }

 private:
  /// The task queue. The thread holds its own shared_ptr to it, because a task may destroy the
  /// callback_thread object while the thread is still running.
  struct queue {
    explicit queue(std::function<void(std::exception_ptr)> on_throw)
        : on_throw_(std::move(on_throw)) {}

    /// Whether a task whose sequence number is at most `last` is still queued or running.
    bool has_task_up_to(std::uint64_t last) const LIFERING_REQUIRES(mutex_) {
      return (running_sequence_ != 0 && running_sequence_ <= last) ||
             std::ranges::any_of(tasks_, [last](const auto& each) { return each.first <= last; });
    }

    void run() {
      thread_id_ = std::this_thread::get_id();
      unique_lock lock(mutex_);
      for (;;) {
        while (tasks_.empty() && !is_closed_)
          has_task_.wait(lock);
        if (tasks_.empty()) return;
        running_sequence_ = tasks_.front().first;
        running_since_ = std::chrono::steady_clock::now();
        std::function<void()> task = std::move(tasks_.front().second);
        tasks_.pop_front();
        lock.unlock();
        try {
          std::exchange(task, nullptr)();  // This also destroys the task outside of the lock.
        } catch (...) {
          on_throw_(std::current_exception());
        }
        lock.lock();
        running_sequence_ = 0;
        task_ended_.notify_all();
      }
    }

    const std::function<void(std::exception_ptr)> on_throw_;
    mutex mutex_;
    std::condition_variable has_task_;
    /// Notified whenever a task has ended; flush() waits for it.
    std::condition_variable task_ended_;
    std::atomic<std::thread::id> thread_id_{};
    /// The queued tasks, each with a sequence number. flush() waits for all tasks up to the latest
    /// number. A task that is posted by another task gets that task's number, so flush() waits for
    /// it too.
    std::deque<std::pair<std::uint64_t, std::function<void()>>> tasks_ LIFERING_GUARDED_BY(mutex_);
    /// The sequence number of the latest task that another thread has posted.
    std::uint64_t last_sequence_ LIFERING_GUARDED_BY(mutex_) = 0;
    /// The sequence number of the running task, or 0 if none is running.
    std::uint64_t running_sequence_ LIFERING_GUARDED_BY(mutex_) = 0;
    std::chrono::steady_clock::time_point running_since_ LIFERING_GUARDED_BY(mutex_);
    bool is_closed_ LIFERING_GUARDED_BY(mutex_) = false;
  };

  const fork_detector fork_detector_;
  const signal_mask mask_ = signal_mask::of_this_thread();
  const std::shared_ptr<queue> queue_;
  std::jthread thread_;  ///< Guarded by the queue's mutex.
};

}  // namespace lifering::base
