// Whether a member's port is open, and how the member has ended. Any thread may open or stop it.
#pragma once

#include <condition_variable>
#include <functional>
#include <lifering/cluster/event.hpp>
#include <optional>
#include <thread>

#include "base/threads/mutex.hpp"

namespace lifering::cluster_detail {

/// The states of the threads and the sockets. The member's own stages are those of `lifecycle`.
/// Thread-safe, but not in a forked child.
class run_state {
 public:
  /// `on_end` gets the one end_event under the lock, so before wait_for_end() returns.
  explicit run_state(std::function<void(end_event)> on_end) : on_end_(std::move(on_end)) {}

  /// Calls `prepare` unless the port is open or closed permanently, after any other thread's call
  /// has ended. `prepare` ends with launch(), and may be tried again if it throws.
  void open(const std::function<void()>& prepare);
  /// Calls `start` under the lock, and then counts as running, unless a stop has come first.
  void launch(const std::function<void()>& start);
  /// Whether the port is open, and no stop has begun.
  bool is_running() const;

  /// If the port has not been opened, ends as after a successful leave, and returns true.
  bool leave_if_unopened();
  /// Returns whether the caller has to close the sockets, and then to call end_stop().
  bool begin_stop();
  void end_stop();
  void await_stop();

  /// Returns false if the member has ended before.
  bool end(end_event ended);
  /// Whether the member has left or stopped.
  bool has_ended() const;
  /// Blocks until the member has ended, and returns end_event::outcome.
  result<> wait_for_end();
  /// Returns true for the first call of cluster::run().
  bool claim_run();

 private:
  enum class stage { created, starting, running, stopping, stopped };

  /// Waits while another thread is inside open(), and then tells whether that may be called.
  bool is_unopened(base::unique_lock& lock) LIFERING_REQUIRES(mutex_);
  void end_open();
  bool record_end(end_event ended) LIFERING_REQUIRES(mutex_);

  const std::function<void(end_event)> on_end_;
  mutable base::mutex mutex_;
  std::condition_variable changed_;
  stage stage_ LIFERING_GUARDED_BY(mutex_) = stage::created;
  /// The thread that is inside open(), if any.
  std::thread::id opening_thread_ LIFERING_GUARDED_BY(mutex_);
  std::optional<result<>> outcome_ LIFERING_GUARDED_BY(mutex_);
  bool was_run_called_ LIFERING_GUARDED_BY(mutex_) = false;
};

}  // namespace lifering::cluster_detail
