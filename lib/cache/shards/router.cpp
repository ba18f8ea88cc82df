#include "cache/shards/router.hpp"

#include "base/check.hpp"

namespace lifering::cache_detail {

void router::submit(request asked) {
  if (calls_.size() >= shared_.settings.requests_max || bytes_ > shared_.request_bytes_max()) {
    return complete(asked, {.result = outcome::busy});
  }
  add(std::move(asked));
}

void router::submit_for(session_id guest, request asked) {
  const call_id id = next_own_id_++;
  guests_.try_emplace(id, guest, std::exchange(asked.id, id));
  submit(std::move(asked));
}

void router::start_erasures() {
  while (!erasures_.empty() && erasures_under_way_ < erasures_under_way_max) {
    auto [shard, key] = std::move(erasures_.extract(erasures_.begin()).value());
    ++erasures_under_way_;
    add({.id = next_own_id_++,
         .kind = operation::clear,
         .shard = shard,
         .timeout_ms = static_cast<std::uint32_t>(shared_.settings.lease.count()),
         .key = std::move(key),
         .waits_for_deadline = true});
  }
}

void router::complete(const request& asked, response answer) {
  if (asked.id < multi_reads::first_request_id) {
    shared_.out.complete(asked.id, answer.result, std::move(answer.body));
  } else if (asked.id < first_own_id) {
    answer.id = asked.id;
    multi_reads_.on_end(std::move(answer));
  } else if (const auto guest = guests_.extract(asked.id)) {
    answer.id = guest.mapped().second;
    shared_.out.send_back(guest.mapped().first, answer);
  } else {
    --erasures_under_way_;
    if (answer.result != outcome::done) erasures_.emplace(asked.shard, asked.key);
  }
}

void router::add(request asked) {
  const call_id id = asked.id;
  const instant deadline = shared_.now + std::chrono::milliseconds{asked.timeout_ms};
  bytes_ += asked.size();
  const auto [made, is_new] = calls_.emplace(id, call{std::move(asked), deadline});
  LIFERING_CHECK(is_new);
  start(made->second);
}

void router::start(call& next) {
  // In front of a loader, the flights have merged equal reads already.
  if (shared_.source == entry_source::clients && next.asked.kind == operation::read &&
      next.asked.riders.bytes.empty()) {
    call& leader = *leaders_.emplace(next.asked.key, &next).first->second;
    next.leads = &leader == &next;
    if (!next.leads && leader.asked.body == next.asked.body) {
      return (leader.hops == 0 ? leader.sharers : leader.latecomers).push_back(next.asked.id);
    }
  }
  unsent_.push_back(next.asked.id);
}

// A write reaches the first backup before any read shows it, so that backup can answer reads.
session_id router::destination(const request& asked) const {
  const auto reachable = [&](session_id id) {
    const channel* link = group_.channel_to(id);
    return id == group_.self() || (link != nullptr && link->is_open() && !group_.unresponsive(id));
  };
  const assignment& current = shards_.table()[asked.shard];
  if (reachable(current.owner())) return current.owner();
  const bool by_backup = asked.kind == operation::read && reachable(current.first_backup());
  return by_backup ? current.first_backup() : 0;
}

void router::dispatch(call& next) {
  const assignment& current = shards_.table()[next.asked.shard];
  const session_id to = destination(next.asked);
  if (const std::string_view reason = group_.founder().incompatibility(); !reason.empty())
    return finish(next, {.result = outcome::unavailable, .body = std::string(reason)});
  const bool gives_up = to == 0 && !next.asked.waits_for_deadline &&
                        (group_.unresponsive(current.owner()) || group_.lease_is_overdue() ||
                         shards_.is_unwanted(next.asked.shard));
  if (next.hops == hops_max || shared_.now >= next.deadline || gives_up) return give_up(next);
  if (to == 0 || group_.congested(to)) {
    group_.watch(current.owner());
    return unsent_.push_back(next.asked.id);
  }
  ++next.hops;
  next.sent_to = to;
  next.asked.term = current.term;
  const auto left = std::chrono::ceil<std::chrono::milliseconds>(next.deadline - shared_.now);
  next.asked.timeout_ms = static_cast<std::uint32_t>(left.count());
  if (to == group_.self()) return local_.on_request(to, next.asked);
  ++shared_.counters.forwarded;
  group_.send(to, next.asked);
}

void router::on_response(session_id from, response answer) {
  call* pending = find_or_null(calls_, answer.id);
  if (pending == nullptr || pending->sent_to != from) return;
  if (answer.result != outcome::moved) return finish(*pending, std::move(answer));
  ++shared_.counters.redirected;
  pending->sent_to = 0;
  unsent_.push_back(answer.id);
}

void router::advance() {
  if (shared_.now >= supervised_ + tick / 2) {
    supervised_ = shared_.now;
    for (auto each = calls_.begin(); each != calls_.end();) {
      const call_id id = each->first;
      supervise(each->second);
      each = calls_.upper_bound(id);
    }
  }
  start_erasures();
  do {  // A request that fails at once leaves a request for each of its riders.
    for (request& each : multi_reads_.take_requests())
      submit(std::move(each));
    for (const call_id id : std::exchange(unsent_, {})) {
      if (call* next = find_or_null(calls_, id)) dispatch(*next);
    }
  } while (multi_reads_.has_requests());
}

void router::supervise(call& pending) {
  const session_id at = pending.sent_to;
  if (shared_.now >= pending.deadline) return give_up(pending);
  if (at == 0 || at == group_.self()) return;
  group_.watch(at);
  const bool given_up =
      !group_.contains(at) || (!pending.asked.waits_for_deadline && group_.unresponsive(at));
  const bool is_read = pending.asked.kind == operation::read;
  // A second erasure can only cause a miss, and where there is a loader, a miss changes no answer.
  const bool is_repeatable =
      is_read || (pending.asked.kind == operation::clear && shared_.source == entry_source::loader);
  if (given_up && !is_repeatable) return finish(pending, {.result = outcome::unknown});
  if (given_up ||
      (is_read && !group_.channel_to(at)->is_open() && destination(pending.asked) != 0)) {
    pending.sent_to = 0;
    unsent_.push_back(pending.asked.id);
  }
}

void router::give_up(call& pending) {
  response answer{.result = outcome_if_dropped(pending)};
  if (shards_.is_unwanted(pending.asked.shard))
    answer.body = "no member takes keys, since all are joining or drained";
  finish(pending, std::move(answer));
}

void router::finish(call& done, response answer) {
  const call_id id = done.asked.id;
  if (done.leads) leaders_.erase(done.asked.key);
  std::vector<call_id> again = std::move(done.latecomers);
  for (const call_id sharer : done.sharers) {
    if (answer.result != outcome::done && shared_.now >= done.deadline) {
      again.push_back(sharer);  // Its own deadline may be later.
    } else if (const auto served = calls_.extract(sharer)) {
      bytes_ -= done.asked.size();
      ++shared_.counters.shared_reads;
      complete(served.mapped().asked, answer);
    }
  }
  bytes_ -= done.asked.size();
  complete(done.asked, std::move(answer));
  calls_.erase(id);
  for (const call_id each : again) {
    if (call* next = find_or_null(calls_, each)) start(*next);
  }
}

void router::abort() {
  leaders_.clear();
  unsent_.clear();
  for (const auto& [id, each] : std::exchange(calls_, {}))
    complete(each.asked, {.result = outcome_if_dropped(each)});
  while (multi_reads_.has_requests()) {
    for (const request& each : multi_reads_.take_requests())
      complete(each, {.result = outcome::unavailable});
  }
}

outcome router::outcome_if_dropped(const call& pending) const {
  const bool unexecuted = pending.sent_to == 0 ||
                          (pending.sent_to == group_.self() && local_.withdraw(pending.asked.id));
  return unexecuted ? outcome::unavailable : outcome::unknown;
}

}  // namespace lifering::cache_detail
