#include "cache/shards/forwarder.hpp"

#include <algorithm>

namespace lifering::cache_detail {

void forwarder::submit(request asked) {
  const call_id id = asked.id;
  if (calls_.size() >= settings_.requests_max) return out_.complete(id, outcome::busy, {});
  instant deadline = now_ + std::chrono::milliseconds{asked.timeout_ms};
  if (asked.kind == operation::read) {
    if (!takes_reads_) return out_.complete(id, outcome::unavailable, {});
    deadline = std::min<instant>(deadline, now_ + 2 * settings_.peer_timeout);
  }
  ask_next(calls_.emplace(id, call{std::move(asked), deadline}).first->second);
}

void forwarder::ask_next(call& pending) {
  const bool is_repeatable = pending.asked.kind != operation::write;
  const auto next = std::ranges::find_if(
      members_, [&](session_id id) { return std::ranges::count(pending.tried, id) == 0; });
  pending.ask_next_at = pending.deadline;
  if (next == members_.end() || now_ >= pending.deadline ||
      (pending.may_have_run && !is_repeatable)) {
    if (pending.awaited.empty()) fail(pending);
    return;
  }
  pending.tried.push_back(*next);
  pending.awaited.push_back(*next);
  if (is_repeatable)
    pending.ask_next_at = std::min<instant>(pending.deadline, now_ + settings_.peer_timeout);
  const auto left = std::chrono::ceil<std::chrono::milliseconds>(pending.deadline - now_);
  pending.asked.timeout_ms = static_cast<std::uint32_t>(left.count());
  out_.send(*next, {0, pending.asked});
}

void forwarder::on_response(session_id from, response answer) {
  const auto found = calls_.find(answer.id);
  if (found == calls_.end() || std::erase(found->second.awaited, from) == 0) return;
  call& pending = found->second;
  if (answer.result == outcome::done) {
    std::stable_partition(members_.begin(), members_.end(),
                          [from](session_id id) { return id == from; });
    return finish(answer.id, outcome::done, std::move(answer.body));
  }
  if (answer.result != outcome::unavailable && answer.result != outcome::busy)
    pending.may_have_run = true;
  ask_next(pending);
}

void forwarder::disconnected(session_id member) {
  std::erase(members_, member);
  for (auto each = calls_.begin(); each != calls_.end();)
    on_response(member, {each++->first, outcome::unknown});
}

void forwarder::advance() {
  for (auto each = calls_.begin(); each != calls_.end();) {
    call& pending = each++->second;
    if (now_ >= pending.deadline) {
      std::stable_partition(members_.begin(), members_.end(), [&](session_id id) {
        return std::ranges::count(pending.awaited, id) == 0;
      });
      if (pending.asked.kind == operation::read) takes_reads_ = false;
      fail(pending);
    } else if (now_ >= pending.ask_next_at) {
      ask_next(pending);
    }
  }
}

instant forwarder::next_deadline() const {
  instant next = instant::max();
  for (const auto& [id, each] : calls_)
    next = std::min(next, each.ask_next_at);
  return next;
}

void forwarder::abort() {
  while (!calls_.empty())
    fail(calls_.begin()->second);
}

void forwarder::fail(const call& done) {
  if (done.may_have_run || !done.awaited.empty()) return finish(done.asked.id, outcome::unknown);
  finish(done.asked.id, outcome::unavailable,
         "this member has left, and no member that it knew could make the change");
}

void forwarder::finish(call_id id, outcome result, std::string body) {
  calls_.erase(id);
  out_.complete(id, result, std::move(body));
}

}  // namespace lifering::cache_detail
