#include "cache/shards/forwarder.hpp"

#include <algorithm>

namespace lifering::cache_detail {

void forwarder::submit(shard_request request) {
  const call_id id = request.id;
  if (calls_.size() >= settings_.max_requests) return output_.complete(id, outcome::busy, {});
  instant deadline = now_ + std::chrono::milliseconds{request.timeout_ms};
  if (request.kind == operation::read) {
    if (!accepts_reads_) return output_.complete(id, outcome::unavailable, {});
    deadline = std::min<instant>(deadline, now_ + 2 * settings_.peer_timeout);
  }
  try_next_member(calls_.emplace(id, call{std::move(request), deadline}).first->second);
}

void forwarder::try_next_member(call& pending) {
  const bool is_repeatable = pending.request.kind != operation::write;
  const auto next =
      std::ranges::find_if(members_, [&](node_id id) { return !contains(pending.tried, id); });
  pending.try_next_at = pending.deadline;
  if (next == members_.end() || now_ >= pending.deadline ||
      (pending.may_have_run && !is_repeatable)) {
    if (pending.awaited.empty()) fail(pending);
    return;
  }
  pending.tried.push_back(*next);
  pending.awaited.push_back(*next);
  if (is_repeatable)
    pending.try_next_at = std::min<instant>(pending.deadline, now_ + settings_.peer_timeout);
  pending.request.timeout_ms = timeout_ms_of(pending.deadline - now_);
  output_.send(*next, {0, pending.request});
}

void forwarder::on_response(node_id from, response resp) {
  const auto found = calls_.find(resp.id);
  if (found == calls_.end() || std::erase(found->second.awaited, from) == 0) return;
  call& pending = found->second;
  if (resp.result == outcome::done) {
    std::stable_partition(members_.begin(), members_.end(),
                          [from](node_id id) { return id == from; });
    return finish(resp.id, outcome::done, std::move(resp.body));
  }
  if (resp.result != outcome::unavailable && resp.result != outcome::busy)
    pending.may_have_run = true;
  try_next_member(pending);
}

void forwarder::disconnected(node_id member) {
  std::erase(members_, member);
  for (auto each = calls_.begin(); each != calls_.end();)
    on_response(member, {each++->first, outcome::unknown});
}

void forwarder::advance() {
  for (auto each = calls_.begin(); each != calls_.end();) {
    call& pending = each++->second;
    if (now_ >= pending.deadline) {
      const auto has_responded = [&](node_id id) { return !contains(pending.awaited, id); };
      std::stable_partition(members_.begin(), members_.end(), has_responded);
      if (pending.request.kind == operation::read) accepts_reads_ = false;
      fail(pending);
    } else if (now_ >= pending.try_next_at) {
      try_next_member(pending);
    }
  }
}

instant forwarder::next_deadline() const {
  instant next = instant::max();
  for (const auto& [id, each] : calls_)
    next = std::min(next, each.try_next_at);
  return next;
}

void forwarder::abort() {
  while (!calls_.empty())
    fail(calls_.begin()->second);
}

void forwarder::fail(const call& done) {
  if (done.may_have_run || !done.awaited.empty()) return finish(done.request.id, outcome::unknown);
  finish(done.request.id, outcome::unavailable,
         "this member has left the cluster and could not forward the write to another member");
}

void forwarder::finish(call_id id, outcome result, std::string body) {
  calls_.erase(id);
  output_.complete(id, result, std::move(body));
}

}  // namespace lifering::cache_detail
