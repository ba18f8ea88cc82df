#include "tenants/scheduler.hpp"

#include <algorithm>

#include "base/check.hpp"

namespace lifering::tenants_detail {
namespace {

using base::time_point;

/// The holder keeps the encoded state beside the application's object, which is taken to be as
/// large.
std::size_t memory_of(const holder& machine) {
  return 2 * machine.size() + 4 * machine.known().key.size() + 3072;
}

std::size_t size_of(const state_write& write) {
  std::size_t bytes = write.state.size();
  for (const stored_response& each : write.responses)
    bytes += each.bytes.size();
  return bytes;
}

/// The result of a store call, which also fails if it has the wrong number of values.
template <class Value>
result<> outcome_of(const result<std::vector<Value>>& returned, std::size_t expected) {
  if (!returned || returned.value.size() == expected) return returned;
  return {errc::unreachable, "the store returned " + std::to_string(returned.value.size()) +
                                 " results for " + std::to_string(expected) + " tenants"};
}

}  // namespace

void resident::run(member_snapshot now) {
  if (is_closed) return machine.discard_object();
  now.is_held = now.is_held && batch.front().held->is_valid();
  if (loaded) {
    next = machine.loaded(*std::exchange(loaded, std::nullopt), now);
    return;
  }
  std::vector<request> requests;
  for (admitted_request& each : batch)
    requests.push_back(std::move(each.asked));
  next = machine.begin(std::move(requests), now);
}

// --- Tenures ---

resident& scheduler::open(std::string key) {
  resting_.push_back({holder(std::move(key), options_, factory_, base::rng(rng_.next()))});
  resident& tenant = resting_.back();
  tenant.position = std::prev(resting_.end());
  set_memory(tenant, memory_of(tenant.machine));
  return tenant;
}

void scheduler::close(resident& tenant, time_point now) {
  LIFERING_CHECK(!tenant.is_busy);
  set_memory(tenant, 0);
  // While all workers are stuck, such tenants would otherwise accumulate without limit.
  if (!tenant.machine.has_object()) return void(resting_.erase(tenant.position));
  tenant.is_closed = true;
  make_ready(tenant, now);  // The destructor is the application's code, so it needs a worker.
}

void scheduler::set_memory(resident& tenant, std::size_t bytes) {
  memory_ += bytes - std::exchange(tenant.memory, bytes);
}

void scheduler::clean_up(time_point now) {
  std::erase_if(ready_, [&](resident* tenant) {
    if (tenant->is_closed || tenant->loaded) return false;
    drop_expired(*tenant, now);
    set_busy(*tenant, !tenant->queue.empty());
    return !tenant->is_busy;
  });
  for (resident& tenant : resting_) {
    if (memory_ <= options_.max_memory) break;
    if (tenant.is_busy || tenant.memory == 0) continue;
    set_memory(tenant, 0);
    out_.keys_to_unload.push_back(tenant.machine.known().key);
  }
}

// --- Requests ---

void scheduler::admit(resident& tenant, request asked, origin_id from, std::unique_ptr<permit> held,
                      time_point now) {
  const auto reject = [&](reply_type type, const char* text) {
    out_.replies.emplace_back(from, reply{type, text, {}, asked.caller, asked.number});
  };
  if (asked.type == operation::unknown) {
    reject(reply_type::retry,
           "the member that holds the tenant runs an older version of lifering that does not "
           "support this operation");
  } else if (!has_valid_ticket(asked, member_, steady_of(now))) {
    reject(reply_type::needs_ticket, "");
  } else if (const auto first = tenant.origins.find({asked.caller, asked.number});
             first != tenant.origins.end()) {
    // A duplicate adds no work. It shares the reply, since the first connection may be gone.
    if (std::ranges::count(first->second, from) == 0) first->second.push_back(from);
  } else if (tenant.queued_bytes >= options_.max_queue_size) {
    reject(reply_type::retry, "the tenant's request queue is full (max_queue_size reached)");
  } else {
    tenant.origins[{asked.caller, asked.number}] = {from};
    tenant.queued_bytes += queued_size_of(asked);
    tenant.queue.push_back({std::move(asked), std::move(held)});
    if (!tenant.is_busy) make_ready(tenant, now);
    return;
  }
  out_.ended_permits.push_back(std::move(held));
}

bool scheduler::begin_read(resident& tenant, time_point now) {
  if (tenant.is_busy) return false;
  set_busy(tenant, true);
  begin_running(tenant, now);
  return true;
}

void scheduler::end_read(resident& tenant, time_point now) {
  resting_.splice(resting_.end(), running_, tenant.position);
  resume(tenant, now);
}

/// Nobody waits for an expired request any more. Dropping it before its tenant is loaded lets the
/// backlog of an overload drain at almost no cost.
void scheduler::drop_expired(resident& tenant, time_point now) {
  for (auto& queue = tenant.queue;
       !queue.empty() && !has_valid_ticket(queue.front().asked, member_, steady_of(now));
       queue.pop_front()) {
    tenant.queued_bytes -= queued_size_of(queue.front().asked);
    end_request(tenant, queue.front(), {reply_type::needs_ticket});
  }
}

void scheduler::end_request(resident& tenant, resident::admitted_request& ended, reply made) {
  if (options_.on_request && is_final(made.type))
    out_.served_keys.push_back(tenant.machine.known().key);
  made.caller = ended.asked.caller;
  made.number = ended.asked.number;
  made.deadline = ended.asked.deadline;
  const auto origins = std::move(tenant.origins.extract({made.caller, made.number}).mapped());
  for (std::size_t i = 1; i < origins.size(); ++i)
    out_.replies.emplace_back(origins[i], made);
  out_.replies.emplace_back(origins.front(), std::move(made));
  out_.ended_permits.push_back(std::move(ended.held));
}

// --- Workers ---

void scheduler::set_busy(resident& tenant, bool is_busy) {
  if (std::exchange(tenant.is_busy, is_busy) != is_busy)
    is_busy ? ++busy_tenants_ : --busy_tenants_;
}

void scheduler::make_ready(resident& tenant, time_point now) {
  set_busy(tenant, true);
  tenant.since = now;
  ready_.push_back(&tenant);
  add_worker_if_due(now);
}

void scheduler::resume(resident& tenant, time_point now) {
  tenant.queue.empty() ? set_busy(tenant, false) : make_ready(tenant, now);
}

void scheduler::begin_running(resident& tenant, time_point now) {
  tenant.since = now;
  running_.splice(running_.end(), resting_, tenant.position);
}

/// A task must not wait for long behind one that may hang. But most take less time than waking a
/// thread does, so a further worker starts only when a task has waited, and all others are running.
time_point scheduler::next_worker_at() const {
  if (ready_.empty() || running_tasks_ < workers_ || workers_ == options_.max_threads)
    return base::never;
  return workers_ == 0 ? ready_.front()->since : ready_.front()->since + worker_delay;
}

void scheduler::add_worker_if_due(time_point now) {
  if (now < next_worker_at()) return;
  ++workers_;
  ++out_.new_workers;
}

resident* scheduler::next_task(time_point now) {
  while (!ready_.empty()) {
    resident& tenant = *ready_.front();
    ready_.pop_front();
    if (!tenant.is_closed && !tenant.loaded) {
      drop_expired(tenant, now);
      for (; !tenant.queue.empty() && tenant.batch.size() < batch_max; tenant.queue.pop_front()) {
        tenant.queued_bytes -= queued_size_of(tenant.queue.front().asked);
        tenant.batch.push_back(std::move(tenant.queue.front()));
      }
      set_busy(tenant, !tenant.batch.empty());
      if (!tenant.is_busy) continue;
    }
    begin_running(tenant, now);
    ++running_tasks_;
    add_worker_if_due(now);
    return &tenant;
  }
  --workers_;
  return nullptr;
}

void scheduler::finish_task(resident& tenant, time_point now) {
  --running_tasks_;
  if (tenant.is_closed) {
    set_busy(tenant, false);
    running_.erase(tenant.position);
    return;
  }
  resting_.splice(resting_.end(), running_, tenant.position);
  proceed(tenant, tenant.next, now);
}

bool scheduler::are_workers_exhausted(time_point now) const {
  return workers_ == options_.max_threads && !ready_.empty() &&
         now >= ready_.front()->since + exhausted_after;
}

std::optional<std::string> scheduler::hung_tenant(time_point now) const {
  if (running_.empty() || now < running_.front().since + hung_after) return std::nullopt;
  return running_.front().machine.known().key;
}

// --- Batches and the store ---

void scheduler::proceed(resident& tenant, holder::need next, time_point now) {
  for (holder::notice& each : std::exchange(tenant.machine.notices(), {}))
    out_.notices.emplace_back(std::move(each), tenant.machine.known());
  if (next == holder::need::load)
    store_queue_.add(tenant, {false, tenant.has_load_failed}, 0, now);
  else if (next == holder::need::save)
    store_queue_.add(tenant, {true, tenant.has_save_failed}, size_of(tenant.machine.write()), now);
  else
    end_batch(tenant, now);
}

void scheduler::end_batch(resident& tenant, time_point now) {
  if (tenant.memory != 0) set_memory(tenant, memory_of(tenant.machine));
  std::vector<resident::admitted_request> batch = std::exchange(tenant.batch, {});
  std::vector<request> requests = std::exchange(tenant.machine.batch(), {});
  std::vector<reply> replies = std::exchange(tenant.machine.replies(), {});
  for (std::size_t i = 0; i < batch.size(); ++i)
    batch[i].asked = std::move(requests[i]);
  for (std::size_t i = 0; i < replies.size(); ++i)
    end_request(tenant, batch[i], std::move(replies[i]));
  // The batch has run out of time before these requests; see holder::batch_time_max.
  for (; batch.size() > replies.size(); batch.pop_back()) {
    tenant.queued_bytes += queued_size_of(batch.back().asked);
    tenant.queue.push_front(std::move(batch.back()));
  }
  resume(tenant, now);
}

std::optional<scheduler::store_call> scheduler::next_call(time_point now) {
  while (next_call_at() <= now) {
    store_call call{store_queue_.begin_call(now)};
    if (call.group.is_late) {
      const result<> late{errc::unreachable,
                          "the request was queued for longer than store_timeout because the state "
                          "store is slow or unresponsive"};
      call.group.lane.is_save ? saved(call, {late, {}}, {}, now) : loaded(call, {late, {}}, now);
      continue;
    }
    for (const resident* tenant : call.group.tenants) {
      call.group.lane.is_save ? call.writes.push_back(tenant->machine.write())
                              : call.queries.push_back(tenant->machine.query());
    }
    return call;
  }
  return std::nullopt;
}

void scheduler::loaded(const store_call& call, result<std::vector<state_record>> found,
                       time_point now) {
  const std::vector<resident*>& tenants = call.group.tenants;
  const result<> outcome = outcome_of(found, tenants.size());
  store_queue_.end_call(call.group, static_cast<bool>(outcome));
  found.value.resize(tenants.size());
  for (std::size_t i = 0; i < tenants.size(); ++i) {
    tenants[i]->has_load_failed = !outcome;
    tenants[i]->loaded = {outcome, std::move(found.value[i])};
    make_ready(*tenants[i], now);
  }
}

void scheduler::saved(const store_call& call, const result<std::vector<bool>>& were_made,
                      const member_snapshot& member, time_point now) {
  const std::vector<resident*>& tenants = call.group.tenants;
  const result<> outcome = outcome_of(were_made, tenants.size());
  store_queue_.end_call(call.group, static_cast<bool>(outcome));
  for (std::size_t i = 0; i < tenants.size(); ++i) {
    resident& tenant = *tenants[i];
    member_snapshot seen = member;
    seen.is_held = member.is_held && tenant.batch.front().held->is_valid();
    tenant.has_save_failed = !outcome;
    tenant.machine.saved({outcome, outcome && were_made.value[i]}, seen);
    proceed(tenant, holder::need::nothing, now);
  }
}

}  // namespace lifering::tenants_detail
