#include "cluster/log_queue.hpp"

#include <atomic>
#include <condition_variable>
#include <list>
#include <mutex>
#include <optional>
#include <system_error>
#include <utility>

#include "base/log.hpp"
#include "base/system/fork.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread.hpp"

namespace lifering::cluster_detail {

struct log_queue::state : std::enable_shared_from_this<state> {
  using unique_lock = std::unique_lock<std::mutex>;

  struct line {
    log_level level;
    std::string text;
    std::chrono::system_clock::time_point time = std::chrono::system_clock::now();

    std::size_t bytes() const { return sizeof(line) + text.size(); }
  };

  void add(line next);
  void run();
  void deliver(unique_lock& lock, const line& entry) LIFERING_REQUIRES(mutex);
  bool await_idle(unique_lock& lock) LIFERING_REQUIRES(mutex);

  const base::fork_detector process{};
  log_sink sink;
  base::signal_mask mask = base::signal_mask::of_library();
  std::string name;
  std::atomic<std::uint64_t> dropped = 0;

  base::mutex mutex;  ///< Never held while the sink runs.
  std::condition_variable changed;
  std::list<line> lines LIFERING_GUARDED_BY(mutex);
  std::size_t bytes LIFERING_GUARDED_BY(mutex) = 0;
  std::uint64_t dropped_and_reported LIFERING_GUARDED_BY(mutex) = 0;
  std::optional<std::chrono::steady_clock::time_point> call_began
      LIFERING_GUARDED_BY(mutex);  ///< When the running call of the sink began, if any.
  bool has_thread LIFERING_GUARDED_BY(mutex) = false;
  bool closed LIFERING_GUARDED_BY(mutex) = false;
};

void log_queue::state::add(line next) {
  if (process.is_forked_child()) return;
  const base::unique_lock lock(mutex);
  if (closed) return;
  if (bytes + next.bytes() > max_bytes) {
    ++dropped;
    return;
  }
  bytes += next.bytes();
  lines.push_back(std::move(next));
  if (has_thread) return changed.notify_all();
  try {
    base::start_thread("lifering-log", mask, [self = shared_from_this()] { self->run(); }).detach();
    has_thread = true;
  } catch (const std::system_error&) {
    // No thread can be started now. The line stays in the queue, and the next one tries again.
  }
}

void log_queue::state::run() {
  // The thread waits this long for more lines before it ends, so that a burst needs only one
  // thread.
  constexpr std::chrono::seconds max_idle{1};
  base::unique_lock lock(mutex);
  while (changed.wait_for(lock, max_idle, [this]() LIFERING_REQUIRES(mutex) {
    return closed || !lines.empty();
  }) && !closed) {
    const line entry = std::move(lines.front());
    lines.pop_front();
    bytes -= entry.bytes();
    deliver(lock, entry);
    if (lines.empty() && dropped > dropped_and_reported && !closed) {
      const std::uint64_t lost = dropped - dropped_and_reported;
      dropped_and_reported += lost;
      deliver(lock, {log_level::warning,
                     std::to_string(lost) +
                         " log lines were dropped because the log sink could not keep up."});
    }
    changed.notify_all();
  }
  has_thread = false;
}

void log_queue::state::deliver(unique_lock& lock, const line& entry) {
  call_began = std::chrono::steady_clock::now();
  lock.unlock();
  try {
    sink ? sink(entry.level, entry.text)
         : base::write_to_stderr(entry.time, entry.level, name, entry.text);
  } catch (...) {  // The sink has failed, and there is nowhere else to report that.
  }
  lock.lock();
  call_began.reset();
}

/// Waits until no line is queued or being written, and returns false if that takes longer than
/// `sink_timeout`. The time that the current call of the sink has already taken counts too.
bool log_queue::state::await_idle(unique_lock& lock) {
  const auto deadline = call_began.value_or(std::chrono::steady_clock::now()) + sink_timeout;
  return changed.wait_until(
      lock, deadline, [this]() LIFERING_REQUIRES(mutex) { return lines.empty() && !call_began; });
}

log_queue::log_queue(log_sink sink, const std::string& name) : state_(std::make_shared<state>()) {
  if (sink) state_->mask = base::signal_mask::of_this_thread();
  state_->sink = std::move(sink);
  state_->name = base::in_one_line(name);
}

log_sink log_queue::input() const {
  return [to = state_](log_level level, std::string_view text) {
    to->add({level, std::string(text)});
  };
}

void log_queue::flush() const {
  if (state_->process.is_forked_child()) return;
  base::unique_lock lock(state_->mutex);
  state_->await_idle(lock);
}

void log_queue::close() {
  if (state_->process.is_forked_child()) return base::leak_on_purpose(state_);
  // Destroying the sink runs code of the application, so it must happen after the lock is released.
  log_sink released;
  base::unique_lock lock(state_->mutex);
  state_->await_idle(lock);
  state_->closed = true;
  state_->lines.clear();
  state_->changed.notify_all();
  if (state_->await_idle(lock)) released.swap(state_->sink);
}

std::uint64_t log_queue::dropped() const {
  return state_->dropped;
}

}  // namespace lifering::cluster_detail
