#include "cluster/run_state.hpp"

#include <utility>

#include "base/check.hpp"
#include "cluster/lifecycle/lifecycle.hpp"

namespace lifering::cluster_detail {

bool run_state::is_unopened(base::unique_lock& lock) {
  changed_.wait(lock, [this]() LIFERING_REQUIRES(mutex_) {
    return stage_ != stage::starting || opening_thread_ == std::this_thread::get_id();
  });
  return stage_ == stage::created;
}

void run_state::open(const std::function<void()>& prepare) {
  {
    base::unique_lock lock(mutex_);
    if (!is_unopened(lock)) return;
    stage_ = stage::starting;
    opening_thread_ = std::this_thread::get_id();
  }
  // An event listener may destroy the cluster object meanwhile, which blocks until end_open().
  try {
    prepare();
  } catch (...) {
    end_open();
    throw;
  }
  end_open();
}

void run_state::end_open() {
  const base::unique_lock lock(mutex_);
  if (stage_ == stage::starting) stage_ = stage::created;
  opening_thread_ = {};
  changed_.notify_all();
}

void run_state::launch(const std::function<void()>& start) {
  const base::unique_lock lock(mutex_);
  if (stage_ != stage::starting) return;
  start();
  stage_ = stage::running;
}

bool run_state::is_running() const {
  const base::unique_lock lock(mutex_);
  return stage_ == stage::running;
}

bool run_state::leave_if_unopened() {
  base::unique_lock lock(mutex_);
  if (!is_unopened(lock)) return false;
  stage_ = stage::stopped;
  record_end({.time = {}, .cause = end_cause::left, .outcome = {}});
  return true;
}

bool run_state::begin_stop() {
  const base::unique_lock lock(mutex_);
  if (stage_ < stage::running) {
    stage_ = stage::stopped;
    record_end(stopped_without_leaving());
  }
  if (stage_ != stage::running) return false;
  stage_ = stage::stopping;
  return true;
}

void run_state::end_stop() {
  const base::unique_lock lock(mutex_);
  LIFERING_CHECK(stage_ == stage::stopping);
  stage_ = stage::stopped;
  changed_.notify_all();
}

void run_state::await_stop() {
  base::unique_lock lock(mutex_);
  changed_.wait(lock, [this]() LIFERING_REQUIRES(mutex_) {
    // A thread inside open() must first notice the stop, and close its sockets.
    return stage_ == stage::stopped &&
           (opening_thread_ == std::thread::id() || opening_thread_ == std::this_thread::get_id());
  });
}

bool run_state::end(end_event ended) {
  const base::unique_lock lock(mutex_);
  return record_end(std::move(ended));
}

bool run_state::record_end(end_event ended) {
  if (outcome_) return false;
  outcome_ = ended.outcome;
  ended.time = std::chrono::system_clock::now();
  on_end_(std::move(ended));
  changed_.notify_all();
  return true;
}

bool run_state::has_ended() const {
  const base::unique_lock lock(mutex_);
  return outcome_.has_value();
}

result<> run_state::wait_for_end() {
  base::unique_lock lock(mutex_);
  while (!outcome_)
    changed_.wait(lock);
  return *outcome_;
}

bool run_state::claim_run() {
  const base::unique_lock lock(mutex_);
  return !std::exchange(was_run_called_, true);
}

}  // namespace lifering::cluster_detail
