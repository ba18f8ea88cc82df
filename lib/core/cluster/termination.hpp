// Reports the end of a member to its application: as the end_event, and as the result of
// cluster::wait_for_termination().
#pragma once

#include <chrono>
#include <lifering/detail/operation.hpp>
#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "base/threads/mutex.hpp"
#include "cluster/events/dispatcher.hpp"
#include "swim/values/effect.hpp"

namespace lifering::cluster_detail {

/// Thread-safe, because a wait can begin before the protocol's strand exists, or after it has
/// stopped.
class termination {
 public:
  using waiter = std::shared_ptr<async_detail::completion<result<>>>;

  /// Sends the event, and then completes all waits. Later calls do nothing.
  void publish(end_event ended, dispatcher& events) {
    const base::unique_lock lock(mutex_);
    if (outcome_) return;
    outcome_ = ended.outcome;
    ended.time = std::chrono::system_clock::now();
    events.push(std::move(ended));
    for (const auto& [id, done] : std::exchange(waits_, {}))
      done->complete(*outcome_);
  }

  /// Completes `done` when the end is published, or immediately if it has been.
  void add_wait(swim::command_id id, waiter done) {
    const base::unique_lock lock(mutex_);
    if (outcome_) return done->complete(*outcome_);
    waits_.emplace(id, std::move(done));
  }

  void remove_wait(swim::command_id id) {
    const base::unique_lock lock(mutex_);
    waits_.erase(id);
  }

 private:
  base::mutex mutex_;
  std::optional<result<>> outcome_ LIFERING_GUARDED_BY(mutex_);
  std::map<swim::command_id, waiter> waits_ LIFERING_GUARDED_BY(mutex_);
};

}  // namespace lifering::cluster_detail
