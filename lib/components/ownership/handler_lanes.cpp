#include "ownership/handler_lanes.hpp"

#include <algorithm>
#include <chrono>
#include <utility>

namespace lifering::ownership_detail {
namespace {

using namespace std::chrono_literals;
using base::duration;
using base::time_point;

/// Urgent handler calls (`stop`, and `release` during a leave) count as hung after `max_calls`
/// times this duration, and then no longer hold up other calls. Each hung call may occupy a thread,
/// so at worst we need about one more thread per millisecond.
constexpr duration time_per_hung_call = 1ms;
/// During a leave, a `release` call gets at least this time before it counts as hung, unless
/// another call is hung already.
constexpr duration first_hung_call_after = 1s;
/// The most hung calls of `acquire` that are exempt from the limit on concurrent calls. Without
/// this bound, clients could cause any number of hung calls by their choice of keys.
constexpr std::size_t max_hung_acquires = 1024;

}  // namespace

void handler_lanes::enqueue(entry& key, queue_id queue) {
  if (std::exchange(key.is_queued_[queue.lane][queue.priority], true)) return;
  lanes_[queue.lane].queues[queue.priority].push_back(&key);
}

handler_lanes::entry* handler_lanes::front(queue_id queue) const {
  const auto& keys = lanes_[queue.lane].queues[queue.priority];
  return keys.empty() ? nullptr : keys.front();
}

void handler_lanes::pop(queue_id queue) {
  front(queue)->is_queued_[queue.lane][queue.priority] = false;
  lanes_[queue.lane].queues[queue.priority].pop_front();
}

bool handler_lanes::has_queued_keys() const {
  return std::ranges::any_of(
      lanes_, [](const lane_state& each) { return each.queues != decltype(each.queues){}; });
}

std::size_t handler_lanes::free_capacity(lane_id id, bool has_deadline, time_point now) {
  std::size_t limit = max_calls_;
  if (id == release_lane && !has_deadline) limit = std::min(limit, pace_.limit(now).calls);
  std::size_t taken = lanes_[id].running.size();
  if (id == acquire_lane)
    taken += std::max(lanes_[id].hung_count, max_hung_acquires) - max_hung_acquires;
  return limit - std::min(limit, taken);
}

bool handler_lanes::has_room(queue_id queue, bool has_deadline, time_point now) {
  // During a leave, retries of `release` may use only three quarters of the concurrent calls. They
  // may hang, and the keys that have not had their first attempt need room too.
  const std::size_t reserved = queue.priority == release_retry && has_deadline ? max_calls_ / 4 : 0;
  return free_capacity(queue.lane, has_deadline, now) > reserved;
}

bool handler_lanes::needs_more_releases(std::size_t draining, bool has_deadline, time_point now) {
  const lane_state& releases = lanes_[release_lane];
  // Hung `release` calls count as waiting work, so that we start no more moves while the
  // application's database hangs. With a deadline, the moves must continue anyway.
  const std::size_t waiting = releases.queues[with_requests].size() +
                              releases.queues[without_requests].size() +
                              (has_deadline ? 0 : releases.hung_count);
  const std::size_t max_keys = std::max(pace_.limit(now).keys, has_deadline ? max_calls_ : 0);
  return waiting < free_capacity(release_lane, has_deadline, now) &&
         releases.running.size() + waiting + draining < max_keys;
}

void handler_lanes::enter(entry& key, lane_id id, time_point now) {
  if (id == release_lane && lanes_[id].running.empty()) pace_.note_no_calls_running();
  key.lane_ = id;
  key.entered_at_ = now;
  key.running_ = lanes_[id].running.emplace(now, &key);
}

void handler_lanes::leave(entry& key) {
  if (key.running_) {
    lanes_[key.lane_].running.erase(*std::exchange(key.running_, std::nullopt));
  } else {
    --lanes_[key.lane_].hung_count;
  }
}

time_point handler_lanes::next_hung_at(lane_id id, bool has_deadline) const {
  if (lanes_[id].running.empty()) return base::never;
  const time_point began_at = lanes_[id].running.begin()->first;
  const duration urgent_limit = static_cast<int>(max_calls_) * time_per_hung_call;
  // A `stop` call counts as hung very soon, so that it can't delay the `stop` of other keys.
  // Another member may be about to start the background jobs of those keys.
  if (id != release_lane) return began_at + (id == stop_lane ? urgent_limit : handler_timeout_);
  // A `release` call normally counts as hung after `release_timeout`. During a leave we use a
  // shorter limit if other calls keep succeeding, since that shows that the database is working.
  const duration limit_in_leave =
      lanes_[id].hung_count > 0 ? urgent_limit : std::max(urgent_limit, first_hung_call_after);
  const bool others_succeed = has_deadline && pace_.succeeded_at() + 4 * urgent_limit > began_at;
  return began_at +
         std::max(3 * pace_.slowest(), others_succeed ? limit_in_leave : release_timeout_);
}

void handler_lanes::note_hung_calls(bool has_deadline, time_point now) {
  for (const lane_id id : all_lanes) {
    for (lane_state& lane = lanes_[id]; now >= next_hung_at(id, has_deadline); ++lane.hung_count)
      lane.running.extract(lane.running.begin()).mapped()->running_.reset();
  }
}

}  // namespace lifering::ownership_detail
