// Threads for the application's functions, which may block or hang.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <deque>
#include <functional>
#include <lifering/detail/timeout.hpp>
#include <list>
#include <memory>
#include <string>
#include <system_error>
#include <thread>
#include <utility>

#include "base/threads/mutex.hpp"
#include "base/threads/thread.hpp"

namespace lifering::base {

/// Runs each task immediately, on an idle thread or on a new one, so a task that hangs never delays
/// another. The pool has no size limit, and the caller must limit its tasks. Idle threads end after
/// a while, but one always remains. The threads have the signal mask of the thread that constructed
/// the pool. Thread-safe.
class thread_pool {
 public:
  /// Starts the first thread, and throws std::system_error if that fails.
  explicit thread_pool(std::string name) : state_(std::make_shared<state>(std::move(name))) {
    const unique_lock lock(state_->mutex_);
    state_->add_thread();
  }
  ~thread_pool() { finish(); }

  /// Runs the task on a thread of the pool. After finish() has been called, the task is dropped.
  void post(std::function<void()> task) {
    const unique_lock lock(state_->mutex_);
    if (state_->is_finishing_) return;
    state_->tasks_.push_back(std::move(task));
    state_->wake_or_add_thread();
  }

  /// Runs the remaining tasks and ends the threads. `hung_tasks` is the number of tasks that are
  /// known to hang: the wait ends when no more than that many are still running, or after
  /// `timeout`. Tasks that still run then continue on detached threads, so they must own the data
  /// that they use.
  void finish(std::size_t hung_tasks = 0,
              std::chrono::milliseconds timeout = std::chrono::milliseconds::max()) {
    state& pool = *state_;
    std::jthread last_ended;  // Declared before the lock, so that it is joined without the lock.
    unique_lock lock(pool.mutex_);
    if (std::exchange(pool.is_finishing_, true)) return;
    pool.has_task_.notify_all();
    pool.thread_ended_.wait_for(lock, detail::bounded(timeout),
                                [&]() LIFERING_REQUIRES(pool.mutex_) {
                                  return pool.tasks_.empty() && pool.idle_threads_ == 0 &&
                                         pool.threads_.size() <= hung_tasks;
                                });
    for (std::jthread& thread : pool.threads_)
      thread.detach();
    last_ended = std::move(pool.last_ended_);
  }

 private:
  /// The threads share the ownership of this state, because a hung task may outlive the pool.
  struct state : std::enable_shared_from_this<state> {
    explicit state(std::string name) : name_(std::move(name)) {}

    /// An idle thread ends after this time, unless it is the last one.
    static constexpr std::chrono::seconds max_idle_time{10};

    void add_thread() LIFERING_REQUIRES(mutex_) {
      threads_.push_back(start_thread(name_, mask_, [self = shared_from_this()] { self->work(); }));
      ++idle_threads_;
    }

    // Wakes an idle thread for the next task, or starts a thread if none is idle. That thread does
    // the same if it finds more tasks waiting, so a burst of quick tasks needs few threads.
    void wake_or_add_thread() LIFERING_REQUIRES(mutex_) {
      if (idle_threads_ > 0) return has_task_.notify_one();
      try {
        add_thread();
      } catch (const std::system_error&) {
        // The system can't create another thread. The task waits for one of the existing threads.
      }
    }

    /// The main loop of each thread: runs tasks until the thread has been idle for too long or the
    /// pool finishes.
    void work() {
      unique_lock lock(mutex_);
      for (;;) {
        has_task_.wait_for(lock, max_idle_time, [this]() LIFERING_REQUIRES(mutex_) {
          return !tasks_.empty() || is_finishing_;
        });
        if (tasks_.empty() && (is_finishing_ || threads_.size() > 1)) break;
        if (tasks_.empty()) continue;
        std::function<void()> task = std::move(tasks_.front());
        tasks_.pop_front();
        --idle_threads_;
        if (!tasks_.empty()) wake_or_add_thread();
        lock.unlock();
        std::exchange(task, nullptr)();  // This also destroys the task outside of the lock.
        lock.lock();
        ++idle_threads_;
      }
      // This thread ends now. It can't join itself, so it leaves its handle in `last_ended_` for
      // the next thread that ends, and joins the thread whose handle was there before.
      --idle_threads_;
      std::jthread ended_before;
      threads_.remove_if([&](std::jthread& thread) LIFERING_REQUIRES(mutex_) {
        if (thread.get_id() != std::this_thread::get_id()) return false;
        ended_before = std::exchange(last_ended_, std::move(thread));
        return true;
      });
      thread_ended_.notify_all();
      lock.unlock();
    }

    const std::string name_;
    const signal_mask mask_ = signal_mask::of_this_thread();
    mutex mutex_;
    std::condition_variable has_task_;
    /// Notified whenever a thread ends; finish() waits for it.
    std::condition_variable thread_ended_;
    std::deque<std::function<void()>> tasks_ LIFERING_GUARDED_BY(mutex_);
    std::list<std::jthread> threads_ LIFERING_GUARDED_BY(mutex_);
    /// The thread that has ended last, which still has to be joined.
    std::jthread last_ended_ LIFERING_GUARDED_BY(mutex_);
    std::size_t idle_threads_ LIFERING_GUARDED_BY(mutex_) = 0;  ///< Threads that run no task.
    bool is_finishing_ LIFERING_GUARDED_BY(mutex_) = false;
  };

  const std::shared_ptr<state> state_;
};

}  // namespace lifering::base
