#include "cache/loading/load_queue.hpp"

#include <algorithm>

namespace lifering::cache_detail {

void load_queue::add(const load& queued, batch_id batch) {
  by_age_.emplace(queued.began, queued.id);
  loads_.emplace(queued.id, queued);
  if (batch == 0) return waiting_calls_.push_back({queued.id});
  batches_[batch].loads.push_back(queued.id);
  if (batches_[batch].holds == 0) flush_batch(batch);
}

void load_queue::hold_batch(batch_id id) {
  if (id != 0) ++batches_[id].holds;
}

void load_queue::release_batch(batch_id id) {
  if (id != 0 && --batches_.at(id).holds == 0) flush_batch(id);
}

void load_queue::flush_batch(batch_id id) {
  if (id != 0) due_batches_.push_back(id);
}

void load_queue::queue_due_batches() {
  for (const batch_id id : std::exchange(due_batches_, {})) {
    load_batch& due = batches_[id];
    if (!due.loads.empty()) waiting_calls_.push_back(std::exchange(due.loads, {}));
    if (due.holds == 0) batches_.erase(id);
  }
}

std::optional<loader_call> load_queue::begin_call(instant now, bool allowed) {
  queue_due_batches();
  while (!running_calls_.empty() &&
         now >= running_calls_.begin()->second + settings_.load_timeout) {
    running_calls_.erase(running_calls_.begin());
    ++hung_calls_;
  }
  const auto is_gone = [&](load_id id) { return !loads_.contains(id); };
  for (; !waiting_calls_.empty(); waiting_calls_.pop_front()) {
    std::erase_if(waiting_calls_.front(), is_gone);
    if (!waiting_calls_.front().empty()) break;
  }
  if (!allowed || waiting_calls_.empty() || running_calls_.size() >= settings_.loaders ||
      running_calls_.size() + hung_calls_ >= settings_.loaders + max_hung_calls) {
    return std::nullopt;
  }
  // If the oldest load has already waited for half of its timeout, we are overloaded, and begin the
  // newest call instead. Oldest first, every load would begin just before its timeout and fail.
  // (This is adaptive LIFO; Maurer 2015, "Fail at Scale".)
  const bool takes_newest =
      now >= loads_.at(waiting_calls_.front().front()).began + settings_.load_timeout / 2 &&
      !std::ranges::all_of(waiting_calls_.back(), is_gone);
  loader_call next{++last_call_};
  for (const load_id id : takes_newest ? waiting_calls_.back() : waiting_calls_.front()) {
    if (!is_gone(id)) next.loads.push_back(start(id, now));
  }
  takes_newest ? waiting_calls_.pop_back() : waiting_calls_.pop_front();
  running_calls_.emplace(next.id, now);
  return next;
}

const load& load_queue::start(load_id id, instant now) {
  load& next = loads_.at(id);
  next.called_at = now;
  by_age_.erase({next.began, id});
  by_age_.emplace(now, id);
  started_.emplace_back(now, id);
  return next;
}

void load_queue::end_call(std::uint64_t id) {
  if (running_calls_.erase(id) == 0) --hung_calls_;
}

std::optional<load> load_queue::take(load_id id) {
  auto found = loads_.extract(id);
  if (!found) return std::nullopt;
  by_age_.erase({found.mapped().timed_from(), id});
  while (!started_.empty() && !loads_.contains(started_.front().second))
    started_.pop_front();
  return std::move(found.mapped());
}

duration load_queue::longest_run_time(instant now) const {
  return started_.empty() ? duration::zero() : now - started_.front().first;
}

std::optional<load> load_queue::take_overdue(instant now) {
  if (by_age_.empty() || now < by_age_.begin()->first + settings_.load_timeout) return std::nullopt;
  return take(by_age_.begin()->second);
}

instant load_queue::next_deadline() const {
  instant oldest = by_age_.empty() ? forever : by_age_.begin()->first;
  if (!waiting_calls_.empty() && !running_calls_.empty())
    oldest = std::min(oldest, running_calls_.begin()->second);
  return std::min<instant>(oldest + settings_.load_timeout, forever);
}

}  // namespace lifering::cache_detail
