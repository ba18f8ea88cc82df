#include "tenants/scheduler.hpp"

#include <algorithm>

#include "base/check.hpp"

namespace lifering::tenants_detail {
namespace {

using namespace std::chrono_literals;
using base::time_point;

// The reasons for errc::busy. The runbook quotes them.
constexpr const char* tenant_overloaded = "the tenant is overloaded or hung";
constexpr const char* workers_overloaded = "the holder's worker threads are overloaded";
constexpr const char* store_overloaded = "the state store is overloaded or unresponsive";
constexpr const char* memory_exhausted = "too many tenants are being loaded for max_memory";

/// The holder keeps the encoded state beside the application's object, which is taken to be as
/// large.
std::size_t memory_of(const holder& machine) {
  return 2 * machine.size() + 4 * machine.known().key.size() + 3072;
}

std::size_t size_of(const state_write& write) {
  std::size_t bytes = write.is_state_unchanged ? 0 : write.state.size();
  for (const stored_response& each : write.responses)
    bytes += each.bytes.size();
  return bytes;
}

reply sweep_reply(bool is_returned, const char* bottleneck) {
  return is_returned ? reply{reply_type::retry, "the tenant is moving to another member"}
                     : reply{reply_type::busy, bottleneck};
}

/// The result of a store call, which also fails if it has the wrong number of values.
template <class Value>
result<> outcome_of(const result<std::vector<Value>>& returned, std::size_t expected) {
  if (!returned || returned->size() == expected) return returned;
  return failure(errc::unreachable, "the store returned " + std::to_string(returned->size()) +
                                        " results for " + std::to_string(expected) + " tenants");
}

}  // namespace

void activation::run(member_snapshot now) {
  if (is_closed) return machine.discard_object();
  now.is_held = now.is_held && batch.front().held->is_valid();
  if (loaded) {
    next = machine.loaded(*std::exchange(loaded, std::nullopt), now);
    return;
  }
  std::vector<request> requests;
  for (admitted_request& each : batch)
    requests.push_back(std::move(each.req));
  next = machine.begin(std::move(requests), now);
}

// --- Tenures ---

activation& scheduler::open(std::string key) {
  idle_.push_back({holder(std::move(key), options_, factory_, base::rng(rng_.next()))});
  activation& tenant = idle_.back();
  tenant.list = &idle_;
  tenant.position = std::prev(idle_.end());
  tenant.batch_capacity = max_batch;
  set_memory(tenant, memory_of(tenant.machine));
  return tenant;
}

void scheduler::close(activation& tenant, time_point now) {
  LIFERING_CHECK(!is_busy(tenant));
  set_memory(tenant, 0);
  // While all workers are stuck, such tenants would otherwise accumulate without limit.
  if (!tenant.machine.has_object()) return void(tenant.list->erase(tenant.position));
  tenant.is_closed = true;
  make_ready(tenant, now);  // The destructor is the application's code, so it needs a worker.
}

void scheduler::move_to(std::list<activation>& list, activation& tenant) {
  list.splice(list.end(), *std::exchange(tenant.list, &list), tenant.position);
}

void scheduler::set_memory(activation& tenant, std::size_t bytes) {
  memory_ += bytes - std::exchange(tenant.memory, bytes);
}

void scheduler::set_reserved_memory(activation& tenant, std::size_t bytes) {
  store_queue_.change_reservation(std::exchange(tenant.reserved_memory, bytes), bytes);
}

// --- Timers ---

void scheduler::advance(time_point now) {
  if (now >= next_sweep_) sweep(now);
  add_worker_if_due(now);
  while (memory_ > options_.max_memory && !idle_.empty()) {
    activation& tenant = idle_.front();
    set_memory(tenant, 0);
    move_to(unloading_, tenant);
    out_.keys_to_unload.push_back(tenant.machine.known().key);
  }
}

time_point scheduler::next_deadline() const {
  // A small excess waits for the next sweep, because unloading many tenants together is cheaper.
  const std::size_t excess = idle_.empty() ? 0 : memory_ - std::min(memory_, options_.max_memory);
  if (excess > options_.max_memory / 16) return {};
  return std::min(next_worker_at(), queued_requests_ > 0 || excess > 0 ? next_sweep_ : base::never);
}

void scheduler::stop(time_point now) {
  is_stopped_ = true;
  sweep(now);
  add_worker_if_due(now);
}

// --- Admission ---

bool scheduler::reject_early(const request& req, origin_id from, time_point now) {
  std::optional<reply> rejection = check(nullptr, req, now);
  if (!rejection) return false;
  out_.replies.emplace_back(from, addressed_to(req, *std::move(rejection)));
  return true;
}

void scheduler::admit(activation& tenant, request req, origin_id from, std::unique_ptr<permit> held,
                      time_point now) {
  if (const auto first = tenant.origins.find({req.caller, req.number});
      first != tenant.origins.end()) {
    // A duplicate adds no work. It shares the reply, since the first connection may be gone.
    first->second.push_back(from);
  } else if (std::optional<reply> rejection = check(&tenant, req, now)) {
    out_.replies.emplace_back(from, addressed_to(req, *std::move(rejection)));
  } else {
    tenant.origins[{req.caller, req.number}] = {from};
    tenant.queued_bytes += queued_size_of(req);
    ++queued_requests_;
    const time_point start_by = latest_start(now, time_until(req.deadline, now));
    tenant.queue.push_back({std::move(req), std::move(held), now, start_by});
    if (is_busy(tenant)) return;
    tenant.drain.start(now);
    return make_ready(tenant, now);
  }
  out_.ended_permits.push_back(std::move(held));
}

std::optional<reply> scheduler::check(const activation* tenant, const request& req,
                                      time_point now) {
  if (req.type == operation::unknown) {
    return reply{reply_type::retry,
                 "the member that holds the tenant runs an older version of lifering that does not "
                 "support this operation"};
  }
  if (!may_execute(req, member_, steady_of(now))) return reply{reply_type::needs_clock_reading};
  if (tenant != nullptr && tenant->queued_bytes >= options_.max_queue_size)
    return reply{reply_type::busy, "the tenant's request queue is full (max_queue_size reached)"};
  const auto [ahead, shared_age, bottleneck] = forecast_for(tenant, req, now);
  if (admits(ahead, time_until(req.deadline, now))) return std::nullopt;
  if (bottleneck != tenant_overloaded) last_overload_ = {shared_age, now};
  return reply{reply_type::busy, bottleneck};
}

/// A tenant occupies at most one place in the shared queues, however many requests it has. So its
/// own backlog counts only for its own requests.
scheduler::forecast scheduler::forecast_for(const activation* tenant, const request& req,
                                            time_point now) const {
  // As in CoDel, an overload that was just detected is not taken for a new burst whenever the
  // queues have drained. Only the backlog's age is proven. Its delay is a guess, which must not let
  // a request with a short timeout cause rejections of those with long ones.
  const bool is_overloaded = now < last_overload_.at + 1s;
  const base::duration proven = is_overloaded ? last_overload_.age : base::duration();
  const bool needs_store = req.type != operation::read || tenant == nullptr || !tenant->is_loaded;
  backlog workers, store, own;
  if (!ready_.empty()) {
    // The running tasks count too, which matters if each takes much of the timeout.
    const std::size_t tasks = ready_.size() + running_tasks_;
    workers = {now - ready_.front()->batch_began, ready_drain_.time_for(tasks, now)};
  }
  if (needs_store && (is_overloaded || !store_queue_.keeps_up())) store = store_queue_.ahead(now);
  const base::duration shared = workers.delay + store.delay;
  const base::duration shared_age = std::max({workers.age, store.age, proven});
  if (tenant != nullptr && !tenant->origins.empty()) {
    const auto& oldest = tenant->batch.empty() ? tenant->queue.front() : tenant->batch.front();
    own = {now - oldest.arrived,
           tenant->drain.time_for(1 + tenant->origins.size() / tenant->batch_capacity, now)};
  }

  // The tenant's batches wait in the shared queues too, so its own delay already includes theirs.
  return {{std::max(shared_age, own.age), std::max(shared, own.delay)},
          shared_age,
          own.delay >= 2 * shared       ? tenant_overloaded
          : store.delay > workers.delay ? store_bottleneck()
                                        : workers_overloaded};
}

const char* scheduler::store_bottleneck() const {
  return store_queue_.is_limited_by_memory() ? memory_exhausted : store_overloaded;
}

void scheduler::sweep(time_point now) {
  next_sweep_ = now + sweep_interval;
  for (std::list<activation>* busy : {&waiting_, &running_}) {
    for (activation& tenant : *busy)
      sweep_queue(tenant, now);
  }

  // A batch that has begun can be abandoned until its save is sent.
  std::vector<std::pair<activation*, reply>> removed;
  const auto remove = [&](activation* tenant, const char* reason) {
    const auto& batch = tenant->batch;
    const auto is_late = [&](const auto& each) { return now >= each.latest_start; };
    const bool is_returned = !batch.empty() && must_return(batch.front());
    const bool has_work = batch.empty() ? tenant->is_closed || !tenant->queue.empty()
                                        : !is_returned && !std::ranges::all_of(batch, is_late);
    if (!has_work) removed.emplace_back(tenant, sweep_reply(is_returned, reason));
    return !has_work;
  };
  std::erase_if(ready_, [&](activation* each) { return remove(each, workers_overloaded); });
  store_queue_.remove_if(
      [&, reason = store_bottleneck()](activation* each) { return remove(each, reason); });
  for (auto& [tenant, made] : removed) {
    tenant->loaded.reset();
    tenant->machine.abandon(made);
    end_batch(*tenant, now);
  }
}

void scheduler::sweep_queue(activation& tenant, time_point now) {
  if (tenant.queue.empty()) return;
  const bool is_returned = must_return(tenant.queue.front());
  const char* const reason = forecast_for(&tenant, tenant.queue.front().req, now).bottleneck;
  for (activation::admitted_request& each : tenant.queue) {
    if (!is_returned && now < each.latest_start) continue;
    tenant.queued_bytes -= queued_size_of(each.req);
    end_request(tenant, each, sweep_reply(is_returned, reason));
  }
  std::erase_if(tenant.queue, [](const auto& each) { return each.held == nullptr; });
}

/// The queue of an overloaded member is seconds long, and a handoff must not wait for it.
bool scheduler::must_return(const activation::admitted_request& waiting) const {
  return is_stopped_ || waiting.held->is_recalled();
}

// --- Reads on the application's thread ---

bool scheduler::begin_read(activation& tenant, time_point now) {
  if (is_busy(tenant)) return false;
  tenant.drain.start(now);
  begin_running(tenant, now);
  return true;
}

void scheduler::end_read(activation& tenant, time_point now) {
  report_notices(tenant);
  resume(tenant, now);
}

// --- Workers ---

void scheduler::make_ready(activation& tenant, time_point now) {
  move_to(waiting_, tenant);
  tenant.since = now;
  if (!tenant.loaded) tenant.batch_began = now;
  if (ready_.empty()) ready_drain_.start(now);
  ready_.push_back(&tenant);
  add_worker_if_due(now);
}

void scheduler::resume(activation& tenant, time_point now) {
  if (!tenant.queue.empty()) return make_ready(tenant, now);
  move_to(tenant.memory == 0 ? unloading_ : idle_, tenant);
}

void scheduler::begin_running(activation& tenant, time_point now) {
  tenant.since = now;
  move_to(running_, tenant);
}

/// A task must not wait for long behind one that may hang. But most take less time than waking a
/// thread does, so a further worker starts only when a task has waited, and all others are running.
time_point scheduler::next_worker_at() const {
  const unsigned limit = is_stopped_ ? options_.max_threads : worker_limit_;
  if (ready_.empty() || running_tasks_ < workers_ || workers_ >= limit) return base::never;
  return ready_.front()->since + (workers_ == 0 || is_stopped_ ? 0ms : worker_delay);
}

void scheduler::add_worker_if_due(time_point now) {
  if (now < next_worker_at()) return;
  ++workers_;
  ++out_.new_workers;
}

time_point scheduler::next_worker_check_at() const {
  if (ready_.empty() || workers_ < worker_limit_) return base::never;
  return std::max(ready_.front()->since + worker_delay, next_worker_check_);
}

/// More computing tasks than CPUs add no throughput. They only make every task slow, and starve the
/// threads that renew the lease. So, as in libdispatch, only a blocked task makes room for another.
void scheduler::set_worker_limit(unsigned blocked_tasks, unsigned cpus, time_point now) {
  // An endless loop must not stop the other tenants, so a long task makes room too. Each further
  // one must be four times as old, or an overload would make all tasks long.
  unsigned long_tasks = 0;
  base::duration min_age = 250ms;
  for (const activation& tenant : running_) {
    if (now < tenant.since + min_age) break;
    ++long_tasks;
    min_age *= 4;
  }
  // A flooded tenant never runs out of work, so it must not occupy the only worker.
  const auto has_backlog = [](const activation& tenant) { return tenant.origins.size() > 1; };
  max_computing_tasks_ = std::max(cpus, std::ranges::any_of(running_, has_backlog) ? 2U : 1U);
  worker_limit_ = std::min(max_computing_tasks_ + blocked_tasks + long_tasks, options_.max_threads);
  // The driver's check takes time for each task, so it is frequent only while the pool grows.
  next_worker_check_ = now + (workers_ < worker_limit_ ? 0us : 10ms + 200us * running_tasks_);
  next_worker_check_ += worker_delay;
  add_worker_if_due(now);
}

activation* scheduler::next_task(time_point now) {
  if (ready_.empty() || (workers_ > worker_limit_ && !is_stopped_)) {
    --workers_;
    // The task of this worker is no longer blocked.
    worker_limit_ = std::min(worker_limit_, workers_ + max_computing_tasks_);
    return nullptr;
  }
  activation& tenant = *ready_.front();
  ready_.pop_front();
  if (!tenant.loaded) {
    for (; !tenant.queue.empty() && tenant.batch.size() < max_batch; tenant.queue.pop_front()) {
      tenant.queued_bytes -= queued_size_of(tenant.queue.front().req);
      tenant.batch.push_back(std::move(tenant.queue.front()));
    }
  }
  begin_running(tenant, now);
  ++running_tasks_;
  add_worker_if_due(now);
  return &tenant;
}

void scheduler::finish_task(activation& tenant, time_point now) {
  --running_tasks_;
  // A task that only requests a load takes no time, and another task follows it.
  if (!ready_.empty() && (tenant.is_closed || tenant.next != holder::need::load))
    ready_drain_.count(1, now);
  if (tenant.is_closed) return void(running_.erase(tenant.position));
  move_to(waiting_, tenant);
  proceed(tenant, tenant.next, now);
}

std::optional<std::string> scheduler::hung_tenant(time_point now) const {
  if (running_.empty() || now < running_.front().since + hung_after) return std::nullopt;
  return running_.front().machine.known().key;
}

bool scheduler::is_drained(time_point now) const {
  const bool are_all_hung = running_.empty() || now >= running_.back().since + hung_after;
  return are_all_hung && (waiting_.empty() || running_tasks_ == options_.max_threads);
}

// --- Batches and the store ---

void scheduler::report_notices(activation& tenant) {
  for (holder::notice& each : std::exchange(tenant.machine.notices(), {}))
    out_.notices.emplace_back(std::move(each), tenant.machine.known());
}

void scheduler::proceed(activation& tenant, holder::need next, time_point now) {
  report_notices(tenant);
  const time_point arrived = tenant.batch.front().arrived;
  if (next == holder::need::load) {
    const auto is_read = [](const request& each) { return each.type == operation::read; };
    const bool is_final = std::ranges::all_of(tenant.machine.batch(), is_read);
    store_queue_.add({&tenant, memory_for_load(tenant), is_final, arrived, tenant.batch_began, now},
                     {false, tenant.has_load_failed});
  } else if (next == holder::need::save) {
    store_queue_.add(
        {&tenant, size_of(tenant.machine.write()), true, arrived, tenant.batch_began, now},
        {true, tenant.has_save_failed});
  } else {
    const std::size_t served = tenant.machine.replies().size();
    // The estimate decreases gradually, because a single slow request can cut a batch short.
    tenant.batch_capacity =
        served < tenant.batch.size() ? std::max(served, tenant.batch_capacity * 3 / 4) : max_batch;
    tenant.drain.count(1, now);
    end_batch(tenant, now);
  }
}

/// The size of a state is unknown until it has been loaded.
std::size_t scheduler::memory_for_load(const activation& tenant) const {
  return tenant.machine.is_loaded() ? 0 : options_.max_state_size;
}

void scheduler::end_batch(activation& tenant, time_point now) {
  set_reserved_memory(tenant, 0);
  if (tenant.memory != 0) set_memory(tenant, memory_of(tenant.machine));
  tenant.is_loaded = tenant.machine.is_loaded();
  std::vector<activation::admitted_request> batch = std::exchange(tenant.batch, {});
  std::vector<request> requests = std::exchange(tenant.machine.batch(), {});
  std::vector<reply> replies = std::exchange(tenant.machine.replies(), {});
  for (std::size_t i = 0; i < batch.size(); ++i)
    batch[i].req = std::move(requests[i]);
  for (std::size_t i = 0; i < replies.size(); ++i)
    end_request(tenant, batch[i], std::move(replies[i]));
  // The batch has reached a limit before these requests; see holder::max_batch_time.
  const bool has_leftovers = batch.size() > replies.size();
  for (; batch.size() > replies.size(); batch.pop_back()) {
    tenant.queued_bytes += queued_size_of(batch.back().req);
    tenant.queue.push_front(std::move(batch.back()));
  }
  if (has_leftovers) sweep_queue(tenant, now);  // A sweep may never find them in the queue.
  resume(tenant, now);
}

void scheduler::end_request(activation& tenant, activation::admitted_request& ended, reply made) {
  if (options_.on_request && is_final(made.type))
    out_.served_keys.push_back(tenant.machine.known().key);
  made = addressed_to(ended.req, std::move(made));
  const auto origins = std::move(tenant.origins.extract({made.caller, made.number}).mapped());
  for (std::size_t i = 1; i < origins.size(); ++i)
    out_.replies.emplace_back(origins[i], made);
  out_.replies.emplace_back(origins.front(), std::move(made));
  out_.ended_permits.push_back(std::move(ended.held));
  --queued_requests_;
}

std::optional<scheduler::store_call> scheduler::next_call(time_point now) {
  if (now < next_call_at()) return std::nullopt;
  store_call call{store_queue_.begin_call(now)};
  for (activation* tenant : call.group.tenants) {
    if (call.group.lane.is_save) {
      call.writes.push_back(tenant->machine.write());
    } else {
      call.queries.push_back(tenant->machine.query());
      tenant->reserved_memory = memory_for_load(*tenant);
    }
  }
  return call;
}

void scheduler::loaded(const store_call& call, result<std::vector<state_record>> found,
                       time_point now) {
  const std::vector<activation*>& tenants = call.group.tenants;
  const result<> outcome = outcome_of(found, tenants.size());
  store_queue_.end_call(call.group, static_cast<bool>(outcome), now);
  for (std::size_t i = 0; i < tenants.size(); ++i) {
    tenants[i]->has_load_failed = !outcome;
    const std::size_t memory = outcome ? 2 * found->at(i).state.size() : 0;
    set_reserved_memory(*tenants[i], memory);
    if (tenants[i]->memory != 0) set_memory(*tenants[i], std::max(tenants[i]->memory, memory));
    tenants[i]->loaded = outcome ? result<state_record>(std::move(found->at(i))) : failure(outcome);
    make_ready(*tenants[i], now);
  }
}

void scheduler::saved(const store_call& call, const result<std::vector<bool>>& were_made,
                      const member_snapshot& member, time_point now) {
  const std::vector<activation*>& tenants = call.group.tenants;
  const result<> outcome = outcome_of(were_made, tenants.size());
  store_queue_.end_call(call.group, static_cast<bool>(outcome), now);
  for (std::size_t i = 0; i < tenants.size(); ++i) {
    activation& tenant = *tenants[i];
    member_snapshot seen = member;
    seen.is_held = member.is_held && tenant.batch.front().held->is_valid();
    tenant.has_save_failed = !outcome;
    tenant.machine.saved(outcome ? result<bool>(bool{were_made->at(i)}) : failure(outcome), seen);
    proceed(tenant, holder::need::nothing, now);
  }
}

}  // namespace lifering::tenants_detail
