// Limits how many keys run their handlers concurrently. A key waits in the queue of a *lane*,
// enters the lane when that has room, and leaves it when it becomes `active` or `paused`. Each lane
// has its own limit, so handlers that hang in one lane don't delay the others. A key that stays in
// its lane for too long counts as *hung*, and no longer takes up room.
//
// The parameter `has_deadline` says that all keys must be released by some time, as in a leave.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>

#include "base/time.hpp"
#include "ownership/release_pace.hpp"

namespace lifering::ownership_detail {

enum lane_id : std::uint8_t {
  stop_lane,     ///< Calls `stop` for a key that is not being released.
  restart_lane,  ///< Calls `start` for a paused key.
  release_lane,  ///< Waits for the key's running requests, and calls `stop` and `release`.
  acquire_lane,  ///< Calls `acquire` and `start`.
};
inline constexpr std::array all_lanes{stop_lane, restart_lane, release_lane, acquire_lane};

/// The order in which queued keys get their handler calls. Keys with waiting requests go first,
/// since thousands of others may be queued. Keys whose `release` has failed before go last.
enum lane_priority : std::uint8_t {
  with_requests,
  without_requests,
  release_retry,
  priority_count
};

struct queue_id {
  lane_id lane;
  lane_priority priority;

  friend bool operator==(const queue_id&, const queue_id&) = default;
};

class handler_lanes {
 public:
  /// A key's place in the lanes. It must not be destroyed while it is in a queue or in a lane.
  class entry {
   public:
    bool is_queued() const { return is_queued_ != decltype(is_queued_){}; }
    /// The lane that the key has last entered, and when.
    lane_id lane() const { return lane_; }
    base::time_point entered_lane_at() const { return entered_at_; }

   private:
    friend handler_lanes;

    std::array<std::array<bool, priority_count>, all_lanes.size()> is_queued_{};
    lane_id lane_ = acquire_lane;
    base::time_point entered_at_{};
    /// Its position in lane_state::running, until it leaves the lane or counts as hung.
    std::optional<std::multimap<base::time_point, entry*>::iterator> running_;
  };

  /// `max_calls` is the limit of each lane.
  handler_lanes(std::size_t max_calls, base::duration handler_timeout,
                base::duration release_timeout)
      : max_calls_(max_calls),
        handler_timeout_(handler_timeout),
        release_timeout_(release_timeout) {}

  /// Appends the key to the queue, unless it is in that queue already.
  void enqueue(entry& key, queue_id queue);
  /// The first key in the queue, or null.
  entry* front(queue_id queue) const;
  void pop(queue_id queue);
  bool has_queued_keys() const;

  /// Whether a key from this queue may enter its lane now.
  bool has_room(queue_id queue, bool has_deadline, base::time_point now);
  /// Whether the release lane needs more work than it has. `draining` keys are about to be queued.
  bool needs_more_releases(std::size_t draining, bool has_deadline, base::time_point now);
  void enter(entry& key, lane_id id, base::time_point now);
  void leave(entry& key);
  /// The number of keys in the lane, including the hung ones.
  std::size_t size(lane_id id) const { return lanes_[id].running.size() + lanes_[id].hung_count; }

  /// When the oldest key in the lane will count as hung. Call note_hung_calls() then.
  base::time_point next_hung_at(lane_id id, bool has_deadline) const;
  void note_hung_calls(bool has_deadline, base::time_point now);

  /// Limits the concurrent calls of `release` to what the application's database can take.
  release_pace& pace() { return pace_; }

 private:
  struct lane_state {
    std::array<std::deque<entry*>, priority_count> queues;
    /// The keys in the lane that are not hung, by the time when they entered it.
    std::multimap<base::time_point, entry*> running;
    std::size_t hung_count = 0;
  };

  /// How many more keys may enter the lane without exceeding its limit.
  std::size_t free_capacity(lane_id id, bool has_deadline, base::time_point now);

  std::size_t max_calls_;
  base::duration handler_timeout_;
  base::duration release_timeout_;
  std::array<lane_state, all_lanes.size()> lanes_;
  release_pace pace_;
};

}  // namespace lifering::ownership_detail
