#include "simulator.hpp"

#include <algorithm>
#include <stdexcept>
#include <utility>

namespace lifering_test::holders {
namespace {

constexpr duration gossip_delay = 300ms;
constexpr duration hop_delay = 200us;
constexpr duration request_timeout = 7s;

void require(bool condition, const std::string& key, const char* violation) {
  if (!condition) throw std::logic_error(key + ": " + violation);
}

}  // namespace

simulator::process::process(const std::string& called, const member_options& given,
                            lifering::base::rng& random, wall_time wall)
    : name(called),
      options(given),
      shards({called, given.lease, given.shard_bits, given.max_unaffected_listings,
              given.partition_timeout},
             lifering::base::rng(random.next()), wall),
      keys({.shard_bits = given.shard_bits,
            .lease = given.lease,
            .release_timeout = given.release_timeout,
            .handler_timeout = given.handler_timeout,
            .idle_timeout = given.idle_timeout,
            .max_calls = given.max_calls,
            .tenures_per_term = given.tenures_per_term},
           shards, lifering::base::rng(random.next())) {}

bool simulator::process::has_notice(notice::kind what) const {
  return std::ranges::count(notices, what, &notice::type) > 0;
}

std::vector<std::string> simulator::numbered(const std::string& prefix, int count) {
  std::vector<std::string> names;
  for (int i = 0; i < count; ++i)
    names.push_back(prefix + std::to_string(i));
  return names;
}

// --- Time ---

time_point simulator::clock_of(const process& of) const {
  return time_point(now_ * of.options.clock_per_mille / 1000);
}

wall_time simulator::wall_of(const member_options& options) const {
  return static_cast<wall_time>((now_ + options.wall_clock_error + std::chrono::years{50}) / 1ms);
}

void simulator::after(duration delay, std::function<void()> event) {
  events_.emplace(now_ + delay, std::move(event));
}

/// A terminated process misses the event, and a paused process receives it when it resumes.
void simulator::at_process(process& on, duration delay, std::function<void(time_point)> event) {
  after(delay, [this, &on, event = std::move(event)] {
    if (now_ < on.frozen_until) return at_process(on, on.frozen_until - now_, event);
    act(on, event);
  });
}

void simulator::run_for(duration time) {
  const duration end = now_ + time;
  while (now_ < end) {
    const duration step_end = std::min<duration>(end, now_ + 10ms);
    while (!events_.empty() && events_.begin()->first <= step_end) {
      const auto event = events_.extract(events_.begin());
      now_ = event.key();
      event.mapped()();
    }
    now_ = step_end;
    sample_gaps();
    trace_reports();
  }
}

duration simulator::run_until(const std::function<bool()>& condition, duration limit) {
  const duration began = now_;
  for (; !condition(); run_for(10ms)) {
    if (now_ - began < limit) continue;
    std::string text = "the simulation timed out waiting for a condition";
    for (const process* each : running())
      text += '\n' + each->name + ": " + each->shards.error_message(clock_of(*each));
    throw std::logic_error(text);
  }
  return now_ - began;
}

// --- Processes ---

simulator::process& simulator::start(const std::string& name, const member_options& options) {
  process& made = processes_.emplace_back(name, options, random, wall_of(options));
  act(made, [&](time_point now) {
    for (const std::string& job : jobs)
      made.keys.keep_active(job, now);
  });
  gossip_soon();
  return made;
}

std::vector<simulator::process*> simulator::start_group(int size, const member_options& options) {
  for (const std::string& name : numbered("m", size)) {
    start(name, options);
    run_for(duration(random.below(1'500'000'000 / static_cast<unsigned>(size))));
  }
  settle();
  run_for(3s);
  settle();
  take_longest_gap();
  return running();
}

void simulator::kill(process& victim) {
  victim.is_running = false;
  for (const auto& [id, done] : std::exchange(victim.receivers, {}))
    done(lifering::failure(lifering::errc::unreachable, "the connection was reset"));
  gossip_soon();
}

void simulator::freeze(process& victim, duration time) {
  victim.frozen_until = std::max(victim.frozen_until, now_ + time);
  after(1s, [this] { gossip_soon(); });
  after(time, [this] { gossip_soon(); });
}

void simulator::leave(process& leaver, duration time_limit) {
  at_process(leaver, {}, [this, &leaver, time_limit](time_point now) {
    leaver.phase = lifering::member_phase::draining;
    leaver.shards.leave(now, time_limit);
    after(1ms, [this] { spread_gossip(); });
  });
}

void simulator::pin_some_job(process& to) {
  const std::string& job = jobs.at(random.below(jobs.size()));
  to.claims.pins[job] = random.below(100);
}

void simulator::act(process& on, const std::function<void(time_point)>& change) {
  if (!on.is_running) return;
  const time_point now = clock_of(on);
  change(now);
  time_point deadline = on.keys.advance(now);
  trace.add(deadline.time_since_epoch().count(), on.shards.has_new_input());
  if (!on.is_calling_store) {
    const auto request = on.shards.next_request(now, wall_of(on.options));
    if (request) call_store(on, *request);
    if (!request) deadline = std::min(deadline, on.shards.next_deadline());
  }
  // Gossip must learn that the lease has expired, even while a store call is in flight.
  if (on.shards.lease_end() > now) deadline = std::min(deadline, on.shards.lease_end());
  require(deadline > now, on.name, "the next deadline is not in the future");
  if (deadline != lifering::base::never) {
    // The process wakes exactly at its deadline, which tests the boundary of every time limit.
    const int rate = on.options.clock_per_mille;
    const duration delay = (deadline.time_since_epoch() * 1000 + duration(rate - 1)) / rate - now_;
    if (on.wakes_at <= now_ || now_ + delay < on.wakes_at) {
      on.wakes_at = now_ + delay;
      at_process(on, delay, [](time_point) {});
    }
  }

  trace_effects(on);
  const leases::effects lease_effects = std::exchange(on.shards.out(), {});
  key_machine::effects done = std::exchange(on.keys.out(), {});
  for (const auto* notices : {&lease_effects.notices, &std::as_const(done.notices)})
    on.notices.insert(on.notices.end(), notices->begin(), notices->end());
  for (process* each : lease_effects.to_notify.empty() ? std::vector<process*>() : running()) {
    if (lease_effects.to_notify.contains(each->name) && each->side == on.side &&
        each->receives_notifications)
      at_process(*each, hop_delay, [each](time_point) { each->shards.notified(); });
  }
  for (process* each : lease_effects.to_query.empty() ? std::vector<process*>() : running()) {
    if (std::ranges::count(lease_effects.to_query, each->name) == 0) continue;
    if (each->side != on.side || !each->receives_notifications) continue;
    at_process(*each, hop_delay, [this, each, &on](time_point then) {
      if (!each->shards.announced(then).holds_shards) return;
      at_process(on, hop_delay, [&on](time_point later) { on.shards.holder_confirmed(later); });
    });
  }
  if (std::exchange(on.announced, on.shards.announced(now)) != on.shards.announced(now))
    gossip_soon();
  for (std::stop_source each : done.stops)
    each.request_stop();
  for (const tenure_data_ptr& each : done.dropped)
    require(!on.running_jobs.contains(each->key), each->key,
            "the key was lost while its job was running");
  for (const auto& [kind, held] : done.calls)
    call_handler(on, kind, held);
  for (auto& [id, response] : done.responses)
    after({}, std::bind_front(std::move(on.receivers.extract(id).mapped()), std::move(response)));
  if (on.shards.has_left()) after(50ms, [this, &on] { kill(on); });
}

std::vector<simulator::process*> simulator::running() {
  std::vector<process*> all;
  for (process& each : processes_) {
    if (each.is_running) all.push_back(&each);
  }
  return all;
}

// --- Gossip ---

void simulator::gossip_soon() {
  if (std::exchange(is_gossip_due_, true)) return;
  after(gossip_delay, [this] {
    is_gossip_due_ = false;
    spread_gossip();
  });
}

void simulator::spread_gossip() {
  std::vector<process*> all;
  for (process& each : processes_) {
    if (each.is_running || each.appears_alive) all.push_back(&each);
  }
  // In this order the members need not sort their views, which is much of a large simulation.
  std::ranges::sort(all, {}, [](const process* each) { return each->announced.process; });
  std::vector<peer> peers;
  for (const process* each : all) {
    lifering::member contact;
    contact.name = each->name;
    contact.phase = each->phase;
    contact.epoch = each->announced.process;
    peers.push_back({std::make_shared<const lifering::member>(contact), each->announced});
  }
  for (process* each : all) {
    const bool serves = each->phase == lifering::member_phase::serving;
    gossip_view view{serves ? each->weight : lifering::weight(0), each->claims};
    for (std::size_t i = 0; i < all.size(); ++i) {
      if (all[i]->name != each->name && all[i]->side == each->side && now_ >= all[i]->frozen_until)
        view.peers.push_back(peers[i]);
    }
    at_process(*each, {}, [each, view = std::move(view)](time_point now) {
      each->shards.set_view(view, now);
    });
  }
}

// --- The store ---

void simulator::call_store(process& caller, store_request request) {
  trace.add(now_.count(), request.type, request.record.key, request.record.value,
            request.timeout.count());
  if (caller.options.is_of_later_version && request.type == store_request::kind::write)
    request.record.value += " later_field=" + std::to_string(now_.count());
  store& at = stores.at(caller.store);
  const duration timeout = request.timeout;
  const auto some_of = [this](duration time) {
    return duration(random.below(static_cast<std::uint64_t>(time.count()) + 1));
  };
  const auto respond = [this, &caller](duration delay, const store_reply& reply) {
    at_process(caller, delay, [&caller, reply](time_point now) {
      caller.is_calling_store = false;
      caller.shards.handle_reply(reply, now);
    });
  };
  const store_reply failure{.type = store_reply::kind::unknown, .error = "no answer"};
  caller.is_calling_store = true;
  if (request.type == store_request::kind::write && caller.writes_until_responses_drop > 0 &&
      --caller.writes_until_responses_drop == 0)
    caller.receives_responses = false;
  if (at.is_down) return respond(1ms, failure);
  if (request.type == store_request::kind::write && caller.writes_without_response > 0) {
    --caller.writes_without_response;
    perform(at, request);
    return respond(timeout, failure);
  }
  const bool is_locked = !at.locked_key.empty() && request.record.key == at.locked_key;
  const bool is_too_large = request.type == store_request::kind::list && !caller.receives_lists;
  if (!caller.reaches_store || is_locked || is_too_large) return respond(timeout, failure);
  if (!caller.receives_responses || random.chance(at.lost_percent, 100)) {
    if (!caller.receives_responses || random.chance(1, 2))
      after(some_of(random.chance(1, 2) ? 10ms : 10s),
            [this, &at, request] { perform(at, request); });
    return respond(some_of(timeout), failure);
  }
  const duration latency =
      at.latency + caller.store_latency + (request.record.key.empty() ? 0s : at.write_latency);
  const duration wait = occupy(at, request);
  const duration there = wait + some_of(latency);
  if (wait + latency > timeout) {
    if (random.chance(1, 2)) after(there, [this, &at, request] { perform(at, request); });
    return respond(timeout, failure);
  }
  after(there, [=, this, &at] { respond(wait + latency - there, perform(at, request)); });
}

/// Returns the time until the server has done the request. It drops one that has timed out by then.
duration simulator::occupy(store& at, const store_request& request) {
  const duration queued = std::max<duration>(at.busy_until - now_, {});
  if (queued > request.timeout) return queued;
  duration work = at.cost.per_request;
  if (request.type == store_request::kind::list) {
    std::int64_t bytes = 0;
    for (const auto& [key, record] : at.records)
      bytes += std::ssize(key) + std::ssize(record.value) + 32;  // With a version.
    work += std::ssize(at.records) * at.cost.per_listed_record +
            bytes * at.cost.per_listed_kilobyte / 1000;
    ++at.load.lists;
    at.load.listed_bytes += static_cast<std::uint64_t>(bytes);
  }
  ++at.load.requests;
  at.load.busy += work;
  at.busy_until = now_ + queued + work;
  return queued + work;
}

store_reply simulator::perform(store& at, const store_request& request) {
  store_reply reply;
  if (request.type == store_request::kind::list) {
    for (const auto& [key, record] : at.records)
      reply.records.push_back(record);
  }
  for (const std::string& key : request.keys) {
    if (at.records.contains(key)) reply.records.push_back(at.records.at(key));
  }
  const lifering::lease_record& record = request.record;
  if (record.key.empty()) return reply;

  const bool erases = request.type == store_request::kind::erase;
  const auto found = at.records.find(record.key);
  const bool matches = (found == at.records.end() ? "" : found->second.version) == record.version;
  at.load.rejections += matches ? 0U : 1U;
  if (!matches || at.rejects_writes) return {store_reply::kind::rejected};
  if (erases) {
    at.records.erase(record.key);
    return reply;
  }
  require(found == at.records.end() || found->second.value != record.value, record.key,
          "the record was rewritten with an unchanged value");
  reply.version = std::to_string(++last_version_);
  at.records[record.key] = {record.key, reply.version, record.value};
  return reply;
}

// --- The application ---

void simulator::call_handler(process& on, handler_kind kind, const tenure_data_ptr& held) {
  const std::string& key = held->key;
  ++calls_.at(static_cast<std::size_t>(kind));
  require(on.running_handlers.insert(key).second, key, "two handlers are running concurrently");
  if (kind == handler_kind::stop) {
    require(on.running_jobs.erase(key) == 1, key, "`stop` was called without a `start`");
    pauses_ += held->is_valid(clock_of(on)) ? 0U : 1U;
    held->stop().request_stop();
  } else {
    require(!on.running_jobs.contains(key), key, "the key's job was not stopped");
    check_beginning(on, kind, held);
  }
  if (kind == handler_kind::start) {
    on.running_jobs.insert(key);
    restarts_ += std::exchange(latest_[key].has_started, true) ? 1U : 0U;
  }
  const bool is_of_job = kind == handler_kind::start || kind == handler_kind::stop;
  const behavior& chosen = is_of_job ? job_control : application;
  const handler_behavior does = chosen      ? chosen(kind, key)
                                : is_of_job ? handler_behavior{10us}
                                            : handler_behavior{};
  at_process(on, does.takes, [&on, held, does](time_point now) {
    on.running_handlers.erase(held->key);
    const lifering::result<> failure =
        lifering::failure(lifering::errc::unreachable, "the database is down");
    on.keys.handler_finished(*held, does.succeeds ? lifering::result<>{} : failure, now);
  });
}

void simulator::check_beginning(process& on, handler_kind kind, const tenure_data_ptr& held) {
  if (latest_[held->key].held == held) return;
  const tenure before = std::exchange(latest_[held->key], {&on, held});
  if (now_ < tolerates_two_holders_until || !before.held) return;
  require(kind == handler_kind::acquire, held->key, "a tenure resumed after another holder");
  const bool runs = before.on->is_running;
  require(!runs || !before.held->is_valid(clock_of(*before.on)), held->key,
          "the key has two holders");
  require(held->fencing_token > before.held->fencing_token || before.on->store != on.store,
          held->key, "the fencing token did not increase");
  // A handler that is running must look at valid() itself.
  const bool could_be_stopped = runs && now_ > before.on->frozen_until + 1ms &&
                                !before.on->running_handlers.contains(held->key);
  require(!could_be_stopped || !before.on->running_jobs.contains(held->key), held->key,
          "the key was taken over before its job was stopped");
}

/// A job that watches its stop token has ended once a stop is requested.
bool simulator::runs_once(const std::string& job) {
  const process* holder = holder_of(job);
  return holder != nullptr && !holder->running_handlers.contains(job) &&
         !latest_.at(job).held->stop().stop_requested() &&
         std::ranges::all_of(running(), [&](const process* each) {
           return each->running_jobs.contains(job) == (each == holder);
         });
}

std::uint64_t simulator::lost() const {
  std::uint64_t sum = 0;
  for (const process& each : processes_)
    sum += each.keys.statistics().lost;
  return sum;
}

simulator::process* simulator::holder_of(const std::string& key) const {
  const auto found = latest_.find(key);
  if (found == latest_.end() || !found->second.held) return nullptr;
  const auto& [on, held, has_started] = found->second;
  return on->is_running && now_ >= on->frozen_until && held->is_valid(clock_of(*on)) ? on : nullptr;
}

bool simulator::is_converged() {
  std::size_t shards = 0;
  const std::vector<process*> all = running();
  for (const process* each : all) {
    if (!each->shards.is_balanced(clock_of(*each))) return false;
    shards += each->shards.held().size();
  }
  return !all.empty() && shards == std::size_t{1} << all.front()->options.shard_bits &&
         std::ranges::all_of(jobs, [this](const std::string& job) { return runs_once(job); });
}

void simulator::sample_gaps() {
  constexpr std::size_t max_sampled = 24;
  for (std::size_t i = 0; i < std::min(jobs.size(), max_sampled); ++i) {
    duration& until = held_until_.try_emplace(jobs[i], now_).first->second;
    if (holder_of(jobs[i]) != nullptr) until = now_;
    longest_gap_ = std::max(longest_gap_, now_ - until);
  }
}

duration simulator::take_longest_gap() {
  held_until_.clear();
  return std::exchange(longest_gap_, {});
}

// --- The trace ---

void simulator::trace_effects(process& of) {
  const auto add = [&](const auto&... values) { trace.add(now_.count(), of.name, values...); };
  const leases::effects& of_shards = of.shards.out();
  const key_machine::effects& of_keys = of.keys.out();
  for (const std::string& name : of_shards.to_notify)
    add("notify", name);
  for (const std::string& name : of_shards.to_query)
    add("ask", name);
  for (const auto* notices : {&of_shards.notices, &of_keys.notices}) {
    for (const notice& each : *notices)
      add(each.type, each.text);
  }
  for (const auto& [kind, data] : of_keys.calls) {
    add(kind, data->key, data->fencing_token, data->is_live.load(), data->are_guards_valid.load(),
        data->stop().stop_requested());
  }
  for (const auto& [id, response] : of_keys.responses)
    add(id, response.message(), response && response->holder ? response->holder->name : "",
        response && response->is_late);
  if (!of_keys.stops.empty() || !of_keys.dropped.empty())
    add(of_keys.stops.size(), of_keys.dropped.size());
}

/// Adds what an operator would see, twice a second. Large groups and long lists would be too slow.
void simulator::trace_reports() {
  constexpr std::size_t max_processes = 8, max_keys = 100;
  constexpr shard_id max_shards = 8;
  if (now_ < reports_traced_at_ + 500ms) return;
  reports_traced_at_ = now_;
  std::vector<process*> sampled = running();
  sampled.resize(std::min(sampled.size(), max_processes));
  for (const process* each : sampled) {
    const time_point now = clock_of(*each);
    const leases& shards = each->shards;
    const key_machine& keys = each->keys;
    const key_machine::counters& count = keys.statistics();
    trace.add(shards.error_message(now), shards.is_degraded(), shards.is_in_ring(),
              shards.is_balanced(now), shards.should_be_avoided(now), shards.statistics().requests,
              shards.statistics().errors, shards.statistics().rollbacks, keys.error_message(now),
              keys.has_calls(), keys.stuck_keys().size(), count.active, count.acquired,
              count.released, count.lost, count.lost_in_leave, count.failed);
    for (const std::string& key : keys.unreleased_keys())
      trace.add(key);
    for (shard_id id = 0; id < std::min(max_shards, 1U << each->options.shard_bits); ++id) {
      const route path = shards.route_of(id, now < shards.lease_end());
      trace.add(shards.term(id), path.to ? path.to->name : "", path.needs_fresh_list);
    }
    if (count.active > max_keys) continue;
    std::uint64_t sum = 0;  // Keys of the same rank may come in any order.
    for (const lifering::held_key& listed : keys.list_keys(max_keys, now)) {
      trace_checksum of_key;
      of_key.add(listed.key, listed.stage, listed.guards);
      sum += of_key.value();
      trace.add(listed.is_stuck, listed.age.count());
    }
    trace.add(sum);
  }
}

// --- Clients ---

void simulator::forward(process& to, const std::string& key, int hops,
                        std::function<void(process*, lifering::result<enter_result>)> done) {
  clients.most_hops = std::max(clients.most_hops, hops);
  if (hops > 4)
    return done(nullptr, lifering::failure(lifering::errc::unreachable, "too many hops"));
  const auto on_response = [=, this, &to](lifering::result<enter_result> response) {
    if (!response || !response->holder) return done(&to, std::move(response));
    for (process& each : processes_) {
      if (each.announced.process == response->holder->epoch) forward(each, key, hops + 1, done);
    }
  };
  after(std::max(hop_delay, to.frozen_until - now_), [=, this, &to] {
    if (!to.is_running)
      return on_response(lifering::failure(lifering::errc::unreachable, "the port is closed"));
    const enter_result immediate = to.keys.try_enter(key, [&] { return clock_of(to); });
    trace.add(immediate.tenure != nullptr, immediate.holder != nullptr, immediate.is_late);
    if (immediate.holder && clock_of(to) + to.options.lease / 2 < to.shards.lease_end()) {
      const route path = to.shards.route_of(shard_of(key, to.options.shard_bits), true);
      require(immediate.holder == path.to && !path.needs_fresh_list, key,
              "the cached route is outdated");
    }
    if (immediate.tenure || immediate.holder) return on_response(immediate);
    to.receivers.emplace(++last_request_, on_response);
    act(to, [&](time_point now) { to.keys.enter(last_request_, key, now, now + request_timeout); });
  });
}

void simulator::request(process& at, const std::string& key, work use, std::function<void()> then) {
  forward(at, key, 0,
          [=, this, began = now_](process* holder, lifering::result<enter_result> response) {
            clients.longest_wait = std::max(clients.longest_wait, now_ - began);
            const auto end = [=, this, held = response ? response->tenure : nullptr] {
              if (held) {
                held->end_guard(response->is_late);
                trace.add(held->is_live.load(), held->are_guards_valid.load(),
                          held->stop().stop_requested());
              }
              if (held && !(held->is_valid(clock_of(*holder)) && held->are_guards_valid))
                clients.errors.push_back("the guard has become invalid");
              if (then) then();
            };
            if (!response) clients.errors.push_back(response.message());
            clients.served += response ? 1U : 0U;
            response&& use ? use(*holder, response->tenure, end) : end();
          });
}

void simulator::start_clients(const std::vector<std::string>& keys, duration pause,
                              const std::function<work(const std::string&)>& work_for) {
  for (const std::string& key : keys) {
    after(pause / 2 + duration(random.below(static_cast<std::uint64_t>(pause.count()))), [=, this] {
      std::vector<process*> ready = running();
      std::erase_if(ready, [this](const process* each) {
        return !each->announced.is_established || each->shards.is_leaving() ||
               each->shards.should_be_avoided(clock_of(*each)) || now_ < each->frozen_until;
      });
      const auto again = [=, this] { start_clients({key}, pause, work_for); };
      if (ready.empty()) return again();
      request(*ready[random.below(ready.size())], key, work_for ? work_for(key) : work{}, again);
    });
  }
}

}  // namespace lifering_test::holders
