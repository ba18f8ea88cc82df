#include "simulator.hpp"

#include <algorithm>
#include <sstream>
#include <stdexcept>

#include "tenants/routing.hpp"

namespace lifering_test::tenancy {
namespace {

constexpr std::uint64_t day = 24 * 3600'000;
/// As in connections.cpp, a connection fails if its peer is unresponsive for this long.
constexpr std::uint64_t heartbeat_timeout = 3000;

/// The clock_reading::steady of the member that is running a task, and what each function adds to
/// it.
std::uint64_t task_clock = 0, function_time = 0;
/// Whether this is simulator::run(). Otherwise, tenants accept all changes.
bool is_strict = false;

/// It fails every seventh change, after it has made all or part of it. That depends on the state,
/// so a duplicate of such a change would probably succeed.
struct log_tenant final : tenant {
  explicit log_tenant(std::string_view stored)
      : log(stored), length(static_cast<std::size_t>(std::ranges::count(log, ' '))) {}
  ~log_tenant() override {
    if (lengths_by_log) (*lengths_by_log)[log] = length;
  }
  result<std::string> change(std::string_view request) override {
    // A request is a number, then dots as padding, and a '+' for each millisecond of extra time.
    task_clock += function_time + request.size() - std::min(request.find('+'), request.size());
    const std::string number(request.substr(0, request.find_first_of(".+")));
    ++length;
    const std::size_t kind = is_strict ? (std::stoul(number) + length) % 28 : 4;
    if (kind >= 2) (log += number) += ' ';
    if (kind == 0 || kind == 2) throw std::runtime_error("a bug");
    if (kind == 1 || kind == 3) return reject(std::errc::invalid_argument, "no");
    return std::to_string(length);
  }
  result<std::string> read(std::string_view size) const override {
    task_clock += function_time / 4;
    return is_strict ? log : std::string(std::stoul(std::string(size)), '.');
  }
  std::string encode() const override { return log; }
  std::string log;
  std::size_t length;  ///< A derived field, which encode() omits.
  std::shared_ptr<std::map<std::string, std::size_t>> lengths_by_log;  ///< See reusing_factory().
};

/// Breaks rule::new_object_after_failure: a new object inherits the derived field of the last one
/// that had the same encoding, as if that object were reused.
tenant_factory reusing_factory() {
  return [lengths = std::make_shared<std::map<std::string, std::size_t>>()](
             const std::string&, std::string_view stored) {
    auto made = std::make_unique<log_tenant>(stored);
    if (lengths->contains(made->log)) made->length = lengths->at(made->log);
    made->lengths_by_log = lengths;
    return made;
  };
}

/// Returns N with a probability that is proportional to 1 / (N + 1). It uses rejection sampling,
/// because floating point could make a run differ between machines.
std::uint64_t zipf_below(std::uint64_t bound, base::rng& rng) {
  for (;;) {
    const std::uint64_t power = std::uint64_t{1} << rng.below(64);
    const std::uint64_t rank = power + rng.below(power);
    if (rank <= bound && rng.chance(power, rank)) return rank - 1;
  }
}

template <class Message>
Message passed_on(const Message& sent) {
  Message received;
  if (!decode(encode(sent), received)) throw std::logic_error("a message can't be decoded");
  return received;
}

/// A function that calls each of these, and returns their results.
template <class Result>
std::function<std::vector<Result>()> all_of(std::vector<std::function<Result()>> functions) {
  return [functions = std::move(functions)] {
    std::vector<Result> results;
    for (const auto& each : functions)
      results.push_back(each());
    return results;
  };
}

}  // namespace

std::string check(const std::vector<observation>& history, const std::string& log,
                  const run_config& scenario) {
  // The n-th change has the place 2n in the linearization, and a read that follows it 2n + 1.
  std::map<std::size_t, std::size_t> places;
  std::istringstream numbers(log);
  for (std::size_t number = 0, place = 2; numbers >> number; place += 2) {
    if (!places.emplace(number, place).second) return "a change was applied twice";
    const observation& applied = history.at(number);
    if (applied.error && applied.is_served()) return "a rejected change was applied";
    if (applied.error == errc::busy) return "a change that failed with busy was applied";
  }
  for (std::size_t i = 0; i < history.size(); ++i) {
    const observation& each = history[i];
    if (each.error) continue;
    if (each.type == operation::erase) {
      for (const auto& [number, place] : places) {
        if (!history[number].error && history[number].ended < each.began)
          return "an erasure was undone";
      }
    } else if (scenario.has_erasures) {
      continue;
    } else if (each.type == operation::change) {
      if (!places.contains(i)) return "an acknowledged change is lost";
      if (each.response != std::to_string(places[i] / 2)) return "a change has a wrong response";
    } else if (!log.starts_with(each.response)) {
      return "a read returned data that was not stored";
    } else if (!scenario.has_two_holders) {
      places[i] = 2 * static_cast<std::size_t>(std::ranges::count(each.response, ' ')) + 1;
    }
  }
  for (const auto& [first, place] : places) {
    for (const auto& [second, earlier_place] : places) {
      const observation &a = history[first], &b = history[second];
      if (earlier_place >= place || a.ended >= b.began) continue;
      if (!a.error) return "the history is not linearizable";
      if (a.error == errc::timed_out && b.type == operation::change)
        return "a change that timed out has overtaken a later one";
    }
  }
  return "";
}

simulator::simulator(run_config scenario)
    : scenario_(scenario), rng_(scenario.seed), make_(make_tenant<log_tenant>) {
  if (scenario.broken == rule::new_object_after_failure) make_ = reusing_factory();
  for (member& each : members_)
    restart(each);
}

struct simulator::tenure_permit final : permit {
  tenure_permit(const simulator& of, std::shared_ptr<tenure> given)
      : world(of), held(std::move(given)) {}
  bool is_valid() const override { return held->is_valid || world.are_all_permits_valid_; }
  bool is_recalled() const override {
    return held->is_recalled && world.scenario_.broken != rule::recall;
  }
  const simulator& world;
  const std::shared_ptr<tenure> held;
};

std::string simulator::run() {
  is_hostile_ = is_strict = true;
  end_ = 300'000;
  for (int client = 0; client < 4; ++client)
    begin_operation();
  disturb();
  run_events();
  return check(history_, store_of("0").state, scenario_);
}

std::vector<observation> simulator::run_load(const capacities& resources,
                                             const std::vector<stream>& clients,
                                             const timed_fault& injected) {
  is_strict = false;
  capacities_ = resources;
  options_.max_threads = resources.max_threads;
  fault_ = injected;
  for (std::size_t i = 0; i < clients.size(); ++i) {
    end_ = std::max(end_, clients[i].ends);
    after(clients[i].begins, [this, &clients, i] { send_load(clients[i], i, 0); });
  }
  after(injected.begins, [this] {
    if (has(fault::pause) || has(fault::crash)) pause(members_[0], fault_.ends - fault_.begins + 1);
    if (has(fault::crash)) after(fault_.ends - fault_.begins, [this] { restart(members_[0]); });
    if (fault_.type == fault::handoff) hand_off();
  });
  run_events();
  return history_;
}

std::size_t simulator::successes() const {
  return static_cast<std::size_t>(
      std::ranges::count_if(history_, [](const observation& each) { return !each.error; }));
}

// --- Time and faults ---

void simulator::after(std::uint64_t delay, std::function<void()> event) {
  events_.emplace(now_ + delay, std::move(event));
}

/// The event waits while the member is paused, and is lost if it crashes.
void simulator::at_member(member& where, std::uint64_t delay, std::function<void()> event) {
  after(delay, [this, &where, life = where.life, event = std::move(event)] {
    if (where.life != life) return;
    if (now_ < where.paused_until)
      return at_member(where, where.paused_until - now_ + rng_.below(50), event);
    event();
    drive(where);
  });
}

void simulator::run_events() {
  tick();
  for (; !events_.empty(); events_.erase(events_.begin())) {
    store_clock_ += milliseconds(events_.begin()->first - now_);
    now_ = events_.begin()->first;
    events_.begin()->second();
  }
}

void simulator::tick() {
  for (member& each : members_) {
    const bool is_unresponsive =
        now_ < each.paused_until && now_ >= each.paused_since + heartbeat_timeout;
    for (member& dialer : members_) {
      if (is_unresponsive) disconnect(dialer, each);
    }
  }
  if (now_ < end_) after(250, [this] { tick(); });
}

std::uint64_t simulator::some_delay() {
  const std::uint64_t kind = rng_.below(100);
  return 1 + rng_.below(kind < 88 ? 20 : kind < 96 ? 2000 : kind < 99 ? 15'000 : 120'000);
}

void simulator::restart(member& which) {
  const auto open = std::move(which.open);
  const std::uint64_t id = rng_.next() | 1;
  which = {.calls = std::make_unique<caller>(id, options_),
           .tenants = std::make_unique<scheduler>(id, options_, make_, base::rng(rng_.next())),
           .id = id,
           .steady_offset = rng_.below(day),
           .life = which.life + 1,
           .store_start = store_clock_ - milliseconds(now_)};
  for (const auto& [number, done] : open)
    done(lifering::failure(errc::stopped, ""));
  for (member& dialer : members_)
    disconnect(dialer, which);
}

void simulator::pause(member& which, std::uint64_t time) {
  which.paused_since = now_;
  which.paused_until = now_ + time;
}

void simulator::disturb() {
  if (now_ > end_) return;
  if (rng_.chance(1, 15)) store_clock_ += milliseconds(rng_.below(100'000));
  store_of("0").remove_expired();
  members_[rng_.below(3)].store_start = store_clock_ - milliseconds(now_);

  member& victim = members_[rng_.below(3)];
  const std::uint64_t kind = rng_.below(8);
  if (kind == 0) {
    restart(victim);
  } else if (kind == 1) {
    pause(victim, rng_.below(6000));
  } else {
    // With `lease_for_reads` broken, the former holder continues until it next learns of the move.
    for (member& each : members_) {
      if (each.held.empty() || (scenario_.has_two_holders && rng_.chance(3, 4))) continue;
      each.held.at("0")->is_valid = false;
      if (scenario_.broken == rule::lease_for_reads && rng_.chance(1, 2)) continue;
      each.held.at("0")->is_recalled = true;
      each.ending.push_back(std::move(each.held.extract("0").mapped()));
    }
    lease_at_ = rng_.below(3);
  }
  after(rng_.below(4000), [this] { disturb(); });
}

bool simulator::has(fault type) const {
  return fault_.type == type && now_ >= fault_.begins && now_ <= fault_.ends;
}

void simulator::hand_off() {
  for (member& each : members_) {
    for (auto& [key, held] : std::exchange(each.held, {})) {
      held->is_recalled = true;
      each.ending.push_back(std::move(held));
    }
    at_member(each, 0, [] {});
  }
  ++lease_at_;
}

time_point simulator::time_at(const member& at) const {
  return time_point(milliseconds(now_ + at.steady_offset));
}

member_snapshot simulator::seen_by(const member& at) const {
  return {{at.id, now_ + at.steady_offset, at.store_start + milliseconds(now_)}, true};
}

std::size_t simulator::index_of(const member& which) const {
  return static_cast<std::size_t>(&which - members_.data());
}

// --- Clients ---

void simulator::begin_operation() {
  if (now_ > end_) return;
  const std::uint64_t kind = rng_.below(100);
  history_.push_back({kind < 40                             ? operation::read
                      : kind > 97 && scenario_.has_erasures ? operation::erase
                                                            : operation::change,
                      now_});
  const bool has_key = rng_.chance(1, 3);
  submit(history_.size() - 1, has_key, has_key ? 3 : 1, false);
}

void simulator::submit(std::size_t index, bool has_key, unsigned tries, bool may_be_in_progress) {
  member& through = members_[rng_.below(3)];
  const std::string name = std::to_string(index);
  const std::uint64_t number =
      through.calls->begin({history_[index].type, "0", name, has_key ? name : ""},
                           milliseconds(rng_.chance(1, 2) ? 500 : 8000), time_at(through));
  through.open[number] = [=, this](const result<std::string>& got) {
    observation seen{history_[index].type, history_[index].began, now_, got.error(),
                     got.value_or("")};
    if (!seen.is_served() && tries > 1) {
      const bool has_ended = got.error() == errc::timed_out;
      return after(
          1, [=, this] { submit(index, has_key, tries - 1, may_be_in_progress || !has_ended); });
    }
    // An error describes only its own call, and an earlier one may still be applied. A real
    // connection never duplicates a request, which errc::busy relies on.
    if (has_key ? !seen.is_served() || (!got && may_be_in_progress)
                : got.error() == errc::busy && duplicated_.contains(name))
      seen.error = errc::stopped;
    history_[index] = seen;
    after(1 + rng_.below(300), [this] { begin_operation(); });
  };
  at_member(through, 0, [] {});
}

void simulator::send_load(const stream& client, std::size_t index, std::uint64_t slot) {
  const std::size_t number = history_.size();
  history_.push_back({.type = client.type, .began = now_, .stream = index});
  member& through = members_[rng_.below(3)];
  const std::uint64_t tenant =
      client.first_tenant +
      (client.is_zipf ? zipf_below(client.tenants, rng_) : rng_.below(client.tenants));
  const request req{
      client.type, std::to_string(3 * tenant + (client.uses_all_members ? rng_.below(3) : 0)),
      client.type == operation::read ? std::to_string(client.size)
                                     : std::to_string(number) + std::string(client.size, '.') +
                                           std::string(client.extra_time, '+')};
  at_member(through, 0, [=, this, &through] {
    const std::uint64_t call =
        through.calls->begin(req, milliseconds(client.timeout), time_at(through));
    through.open[call] = [=, this](const result<std::string>& got) {
      history_[number].ended = now_;
      history_[number].error = got.error();
    };
  });
  // A Poisson process is approximated by short time slots, of which each has a request by chance.
  const std::uint64_t slots_per_request = client.is_poisson ? 32 : 1;
  std::uint64_t next = slot + 1;
  while (client.is_poisson && !rng_.chance(1, slots_per_request))
    ++next;
  const auto time_of = [&](std::uint64_t slots) {
    return slots * 1000 / (client.per_second * slots_per_request);
  };
  if (client.begins + time_of(next) >= client.ends) return;
  after(time_of(next) - time_of(slot), [=, this, &client] { send_load(client, index, next); });
}

// --- The driver ---

void simulator::drive(member& at) {
  const time_point now = time_at(at);
  std::erase_if(at.ending, [&](const std::shared_ptr<tenure>& each) {
    if (each.use_count() == 1) at.tenants->close(each->tenant, now);
    handoff_time = now_ - fault_.begins;
    return each.use_count() == 1;
  });
  at.tenants->advance(now);
  if (now >= at.tenants->next_worker_check_at()) {
    const bool misreports = scenario_.broken == rule::worker_limit;
    at.tenants->set_worker_limit(at.blocked_tasks + (misreports ? at.computing_tasks : 0),
                                 capacities_.cpus, now);
  }
  while (const auto call = at.tenants->next_call(now))
    call_store(at, *call);
  scheduler::effects of_scheduler = std::exchange(at.tenants->out(), {});
  for (unsigned i = 0; i < of_scheduler.new_workers; ++i)
    at_member(at, 0, [this, &at] { run_worker(at); });
  for (auto& [to, made] : of_scheduler.replies)
    send_reply(at, to, std::move(made));
  of_scheduler.ended_permits.clear();
  for (const std::string& key : of_scheduler.keys_to_unload) {
    if (auto unloaded = at.held.extract(key)) at.ending.push_back(std::move(unloaded.mapped()));
  }

  at.calls->advance(now);
  caller::effects of_caller = std::exchange(at.calls->out(), {});
  for (caller::ended_call& each : of_caller.results) {
    trace.add(now_, each.outcome.message(), each.outcome.value_or(""));
    at.open.extract(each.number).mapped()(std::move(each.outcome));
  }
  for (const caller::attempt& each : of_caller.attempts)
    send_request(at, each);

  const time_point due =
      std::min({at.calls->next_deadline(), at.tenants->next_call_at(), at.tenants->next_deadline(),
                at.tenants->next_worker_check_at()});
  if (due == base::never || (now < at.wakes_at && at.wakes_at <= due)) return;
  at.wakes_at = due;
  at_member(at, base::to_milliseconds(std::chrono::ceil<milliseconds>(std::max(due, now) - now)),
            [] {});
}

// --- The transport ---

void simulator::send_request(member& from, const caller::attempt& made) {
  trace.add(now_, made.address, made.req.number, made.req.deadline);
  if (made.address.empty())
    return at_member(from, 1, [=, this, &from] { serve(from, this_member, made.req); });

  member& to = members_.at(std::stoul(made.address));
  from.pending_requests[index_of(to)].insert(made.req.number);
  if (scenario_.broken == rule::no_resend) {
    at_member(from, 1000, [=, this, &from] {
      from.calls->handle_failure(made.req.number, made.address, "silence", true, time_at(from));
    });
  }
  if (!is_hostile_) {
    const bool may_drop = scenario_.broken != rule::drop_late_messages;
    from.unsent->push(index_of(to), made.req, may_drop ? made.deadline : base::never,
                      time_at(from));
    requests_on_links += !made.req.body.empty();
    return transmit_next(from, index_of(to));
  }
  for (unsigned copies = rng_.chance(1, 4) ? 3 : 1; copies > 0; --copies) {
    if (copies > 1) duplicated_.insert(made.req.body);
    const origin_id connection = 3 * copies + index_of(from);
    transmit_unreliably(from, to, [=, this, &to] { serve(to, connection, passed_on(made.req)); });
  }
}

void simulator::send_reply(member& from, origin_id origin, reply made) {
  trace.add(made.type, made.text, made.number);
  made.sender_clocks = seen_by(from).clocks;
  if (scenario_.broken == rule::busy_is_never_applied) made.may_be_applied = false;
  const std::uint64_t number = made.number;
  if (origin == this_member)
    return at_member(
        from, 1, [=, this, &from] { from.calls->handle_reply(number, "", made, time_at(from)); });

  member& to = members_[origin % 3];
  if (!is_hostile_) {
    if (scenario_.broken == rule::drop_late_messages) made.deadline = UINT64_MAX;
    from.unsent->push(3 + index_of(to), std::move(made), time_at(from));
    return transmit_next(from, 3 + index_of(to));
  }
  if (rng_.chance(1, 15)) std::swap(made, last_reply_);
  if (scenario_.broken == rule::reply_names_request)
    std::tie(made.caller, made.number) = std::tie(to.id, number);
  transmit_unreliably(from, to, [=, this, &from, &to] { deliver_reply(from, to, number, made); });
}

void simulator::deliver_reply(member& from, member& to, std::uint64_t number, const reply& made) {
  to.pending_requests[index_of(from)].erase(number);
  to.calls->handle_reply(number, std::to_string(index_of(from)), passed_on(made), time_at(to));
}

void simulator::transmit_unreliably(member& from, member& to, std::function<void()> deliver) {
  if (rng_.chance(9, 10)) {
    after(some_delay(), [this, &to, deliver = std::move(deliver)] { at_member(to, 0, deliver); });
  } else {
    // The driver notices a lost message, but perhaps much later.
    after(some_delay(), [this, &from, &to] { disconnect(from, to); });
  }
}

void simulator::transmit_next(member& from, send_buffer::connection_id connection) {
  member& to = members_[connection % 3];
  std::vector<send_buffer::message> batch;
  if (!from.is_transmitting[connection]) batch = from.unsent->take(connection, time_at(from));
  for (const auto& [id, made] : std::exchange(from.unsent->unsent_requests(), {})) {
    at_member(from, 0, [this, &from, &holder = members_[id], made = made] {
      deliver_reply(holder, from, made.number, made);
    });
  }
  if (batch.empty()) return;

  const unsigned before = disconnections_[index_of(from)][index_of(to)];
  const std::uint64_t speed =
      capacities_.link_bytes_per_millisecond / (has(fault::slow_links) ? 10 : 1);
  std::uint64_t bytes = 0;
  for (const send_buffer::message& each : batch) {
    const reply* const made = std::get_if<reply>(&each);
    bytes += 100 + (made != nullptr ? made->text.size() : std::get<request>(each).body.size());
    at_member(to, bytes / speed + 1, [=, this, &from, &to] {
      if (disconnections_[index_of(from)][index_of(to)] != before) return;
      if (const reply* got = std::get_if<reply>(&each))
        return deliver_reply(from, to, got->number, *got);
      to.unread[index_of(from)].push_back(passed_on(std::get<request>(each)));
      read_requests(to, from);
    });
  }
  from.is_transmitting[connection] = true;
  after(bytes / speed, [=, this, &from, &to, life = from.life] {
    if (from.life != life) return;
    from.is_transmitting[connection] = false;
    transmit_next(from, connection);
    if (!from.unread[index_of(to)].empty())
      at_member(from, 0, [this, &from, &to] { read_requests(from, to); });
  });
}

void simulator::read_requests(member& at, member& from) {
  const origin_id connection = 3 + index_of(from);
  for (auto& socket = at.unread[index_of(from)]; !socket.empty() && !at.unsent->is_full(connection);
       socket.pop_front())
    serve(at, connection, socket.front());
}

/// Discards the undelivered messages between the two, and fails their pending requests.
void simulator::disconnect(member& one, member& other) {
  for (const auto& [dialer, acceptor] : {std::pair(&one, &other), std::pair(&other, &one)}) {
    dialer->unsent->close(index_of(*acceptor));
    acceptor->unsent->close(3 + index_of(*dialer));
    acceptor->unread[index_of(*dialer)].clear();
    ++disconnections_[index_of(*dialer)][index_of(*acceptor)];
    for (const std::uint64_t number :
         std::exchange(dialer->pending_requests[index_of(*acceptor)], {})) {
      at_member(*dialer, 1,
                [this, number, at = dialer, address = std::to_string(index_of(*acceptor))] {
                  at->calls->handle_failure(number, address, "closed", true, time_at(*at));
                });
    }
  }
}

// --- Holders and the store ---

void simulator::serve(member& at, origin_id from, request req) {
  const auto respond = [&](reply made) { send_reply(at, from, addressed_to(req, made)); };
  if (scenario_.broken == rule::expiry) req.expires = store_clock_ + std::chrono::minutes(1);
  if (scenario_.broken == rule::deadline || scenario_.broken == rule::admission)
    req.deadline = UINT64_MAX;

  const std::size_t holder_index = (std::stoul(req.key) + lease_at_) % 3;
  location found{.is_here = at.held.contains(req.key)};
  if (!found.is_here && index_of(at) != holder_index) {
    const bool is_wrong = is_hostile_ && rng_.chance(1, 10);
    found.address = std::to_string(is_wrong ? rng_.below(3) : holder_index);
  } else if (!found.is_here && fault_.type == fault::handoff &&
             !members_[(holder_index + 2) % 3].ending.empty()) {
    found.error = lifering::failure(errc::timed_out, "the handoff is not complete");
  } else if (!found.is_here) {
    if (at.tenants->reject_early(req, from, time_at(at))) return;
    at.held[req.key] = std::make_shared<tenure>(tenure{at.tenants->open(req.key)});
    found.is_here = true;
  }
  if (const auto made = route(found, {})) return respond(*made);

  const std::shared_ptr<tenure>& held = at.held.at(req.key);
  if (is_hostile_ && req.type == operation::read &&
      may_execute(req, at.id, now_ + at.steady_offset) &&
      at.tenants->begin_read(held->tenant, time_at(at))) {
    member_snapshot seen = seen_by(at);
    seen.is_held = held->is_valid || scenario_.broken == rule::lease_for_reads;
    const auto made = held->tenant.machine.read_inline("", seen);
    at.tenants->end_read(held->tenant, time_at(at));
    if (made) return respond(*made);
  }
  at.tenants->admit(held->tenant, std::move(req), from,
                    std::make_unique<tenure_permit>(*this, held), time_at(at));
}

void simulator::run_worker(member& at) {
  activation* const task = at.tenants->next_task(time_at(at));
  if (task == nullptr) return;
  member_snapshot seen = seen_by(at);
  seen.read_steady = [] { return task_clock; };
  task_clock = seen.clocks.steady;
  const bool is_first_tenant = task->machine.known().key == "0";
  const bool hangs = has(fault::hung_functions) || (has(fault::hung_tenant) && is_first_tenant);
  const bool blocks = hangs || capacities_.functions_block;
  unsigned& tasks = blocks ? at.blocked_tasks : at.computing_tasks;
  ++tasks;
  most_tasks = std::max(most_tasks, at.blocked_tasks + at.computing_tasks);
  // The tasks that compute share the CPUs.
  const std::uint64_t cost = is_first_tenant && capacities_.expensive_function_time != 0
                                 ? capacities_.expensive_function_time
                                 : capacities_.function_time;
  function_time = cost * std::max(blocks ? 0 : tasks, capacities_.cpus) / capacities_.cpus;
  task->run(seen);
  const std::uint64_t time = task_clock - seen.clocks.steady + (hangs ? fault_.ends - now_ : 0);
  at_member(at, time, [this, &at, task, &tasks] {
    --tasks;
    at.tenants->finish_task(*task, time_at(at));
    run_worker(at);
  });
}

model_store& simulator::store_of(const std::string& key) {
  model_store& store = stores_[key];
  store.time = store_clock_;
  return store;
}

/// These two return the effect of the call on the store. It may come after the holder has moved on,
/// so it has copies of the arguments.
std::function<std::vector<bool>()> simulator::prepare_save(const scheduler::store_call& call) {
  std::vector<std::function<bool()>> writes;
  for (const state_write& write : call.writes) {
    trace.add(write.state, write.new_version);
    writes.push_back([this, write, key = std::string(write.key), state = std::string(write.state),
                      responses = std::vector(write.responses.begin(), write.responses.end())] {
      model_store& store = store_of(key);
      state_write late = write;
      late.state = state;
      late.responses = responses;
      if (scenario_.broken == rule::stored_responses) late.responses = {};
      std::vector<stored_response> successes = responses;
      std::erase_if(successes, [](const stored_response& each) {
        return decode_response(each.bytes).type != reply_type::succeeded;
      });
      if (scenario_.broken == rule::stored_rejections) late.responses = successes;
      if (scenario_.broken == rule::conditional_save) late.old_version = store.version;
      if (scenario_.broken == rule::unique_responses && late.old_version == store.version) {
        for (const stored_response& each : responses)
          store.responses.erase(each.name);
      }
      return store.save(late);
    });
  }
  return all_of(std::move(writes));
}

std::function<std::vector<state_record>()> simulator::prepare_load(
    const scheduler::store_call& call) {
  std::vector<std::function<state_record()>> queries;
  for (const state_query& query : call.queries) {
    queries.push_back(
        [this, key = std::string(query.key), known = query.known_version,
         names = std::vector(query.response_names.begin(), query.response_names.end())] {
          return store_of(key).load({key, known, names});
        });
  }
  return all_of(std::move(queries));
}

void simulator::call_store(member& at, const scheduler::store_call& call) {
  const std::uint64_t stall = has(fault::store_stall)  ? fault_.ends - now_
                              : has(fault::slow_store) ? 3000
                                                       : 0;
  const std::uint64_t delay =
      is_hostile_ ? some_delay()
                  : capacities_.store_time + capacities_.save_time * call.writes.size() + stall;
  const std::uint64_t returns_after = is_hostile_
                                          ? std::min<std::uint64_t>(delay + some_delay(), 2000)
                                          : std::min<std::uint64_t>(delay, 4000);
  const lifering::failure timed_out(errc::timed_out);
  const auto found = std::make_shared<result<std::vector<state_record>>>(timed_out);
  const auto were_made = std::make_shared<result<std::vector<bool>>>(timed_out);
  if (is_hostile_ ? rng_.chance(29, 30) : !has(fault::store_outage)) {
    after(delay, [=, load = prepare_load(call), save = prepare_save(call)] {
      *found = load();
      *were_made = save();
    });
  }

  const bool is_result_lost = is_hostile_ && rng_.chance(1, 30);
  at_member(at, returns_after, [=, this, &at] {
    if (is_result_lost) {
      *found = timed_out;
      *were_made = timed_out;
    }
    if (call.writes.empty()) {
      if (*found) at.store_start = found->value().at(0).time - milliseconds(now_);
      return at.tenants->loaded(call, *found, time_at(at));
    }
    const bool hides_failure = !*were_made && scenario_.broken == rule::load_after_failure;
    if (hides_failure) *were_made = std::vector{true};
    are_all_permits_valid_ = scenario_.broken == rule::lease_after_save;
    at.tenants->saved(call, *were_made, seen_by(at), time_at(at));
    are_all_permits_valid_ = false;
    for (auto& [to, made] : at.tenants->out().replies) {
      if (hides_failure) made.type = reply_type::retry;
    }
  });
}

}  // namespace lifering_test::tenancy
