#include "simulator.hpp"

#include <algorithm>
#include <sstream>
#include <stdexcept>

namespace lifering_test::tenancy {
namespace {

constexpr std::uint64_t run_time = 300'000;
constexpr std::uint64_t day = 24 * 3600'000;

/// It rejects every seventh change, after it has made it.
struct log_tenant final : tenant {
  explicit log_tenant(std::string_view stored) : log(stored) {}
  std::string change(std::string_view number) override {
    (log += number) += ' ';
    if (std::stoul(std::string(number)) % 7 == 0) throw std::runtime_error("no");
    return std::to_string(std::ranges::count(log, ' '));
  }
  std::string read(std::string_view) const override { return log; }
  std::string encode() const override { return log; }
  std::string log;
};

template <class Message>
Message passed_on(const Message& sent) {
  Message received;
  if (!decode(encode(sent), received)) throw std::logic_error("a message can't be decoded");
  return received;
}

}  // namespace

std::string check(const std::vector<observation>& history, const std::string& log,
                  const story& scenario) {
  // The n-th change has the place 2n in the linearization, and a read that follows it 2n + 1.
  std::map<std::size_t, std::size_t> places;
  std::istringstream numbers(log);
  for (std::size_t number = 0, place = 2; numbers >> number; place += 2) {
    if (!places.emplace(number, place).second) return "a change was applied twice";
    if (history.at(number).error == std::errc::invalid_argument)
      return "a rejected change is there";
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
      if (each.answer != std::to_string(places[i] / 2)) return "a change has a wrong answer";
    } else if (!log.starts_with(each.answer)) {
      return "a read shows what was not stored";
    } else if (!scenario.has_two_holders) {
      places[i] = 2 * static_cast<std::size_t>(std::ranges::count(each.answer, ' ')) + 1;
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

simulator::simulator(story scenario)
    : scenario_(scenario), rng_(scenario.seed), make_(make_tenant<log_tenant>) {
  for (member& each : members_)
    restart(each);
}

std::string simulator::run() {
  for (int client = 0; client < 4; ++client)
    begin_operation();
  disturb();
  for (; !events_.empty(); events_.erase(events_.begin())) {
    store_.time += milliseconds(events_.begin()->first - now_);
    now_ = events_.begin()->first;
    events_.begin()->second();
  }
  return check(history_, store_.state, scenario_);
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
    now_ < where.paused_until ? at_member(where, where.paused_until - now_ + rng_.below(50), event)
                              : event();
  });
}

std::uint64_t simulator::some_delay() {
  const std::uint64_t kind = rng_.below(100);
  return 1 + rng_.below(kind < 88 ? 20 : kind < 96 ? 2000 : kind < 99 ? 15'000 : 120'000);
}

void simulator::restart(member& which) {
  const auto open = std::move(which.open);
  const std::uint64_t id = rng_.next() | 1;
  which = {.calls = std::make_unique<caller>(id, options_.queue_max),
           .open = {},
           .held = nullptr,
           .id = id,
           .steady_offset = rng_.below(day),
           .life = which.life + 1,
           .store_start = store_.time - milliseconds(now_)};
  for (const auto& [number, done] : open)
    done({{errc::stopped, ""}, {}});
}

void simulator::disturb() {
  if (now_ > run_time) return;
  if (rng_.chance(1, 15)) store_.time += milliseconds(rng_.below(100'000));
  store_.remove_expired();
  members_[rng_.below(3)].store_start = store_.time - milliseconds(now_);

  member& victim = members_[rng_.below(3)];
  const std::uint64_t kind = rng_.below(8);
  if (kind == 0) {
    restart(victim);
  } else if (kind == 1) {
    victim.paused_until = now_ + rng_.below(6000);
  } else {
    // With `lease_for_reads` broken, the former holder goes on until it next hears of the move.
    for (member& each : members_) {
      if (!each.held || (scenario_.has_two_holders && rng_.chance(3, 4))) continue;
      each.held->is_valid = false;
      if (scenario_.broken != rule::lease_for_reads || rng_.chance(1, 2)) each.held = nullptr;
    }
    lease_at_ = rng_.below(3);
  }
  after(rng_.below(4000), [this] { disturb(); });
}

time_point simulator::time_at(const member& at) const {
  return time_point(milliseconds(now_ + at.steady_offset));
}

member_snapshot simulator::seen_by(const member& at, bool is_held) const {
  return {{at.id, now_ + at.steady_offset, at.store_start + milliseconds(now_)}, is_held};
}

// --- Clients ---

void simulator::begin_operation() {
  if (now_ > run_time) return;
  const std::uint64_t kind = rng_.below(100);
  history_.push_back({kind < 40                             ? operation::read
                      : kind > 97 && scenario_.has_erasures ? operation::erase
                                                            : operation::change,
                      now_});
  const bool has_key = rng_.chance(1, 3);
  ask(history_.size() - 1, has_key, has_key ? 3 : 1);
}

void simulator::ask(std::size_t index, bool has_key, unsigned tries) {
  member& through = members_[rng_.below(3)];
  const std::string name = std::to_string(index);
  const std::uint64_t number =
      through.calls->begin({history_[index].type, "acme", name, has_key ? name : ""},
                           milliseconds(rng_.chance(1, 2) ? 500 : 8000), time_at(through));
  through.open[number] = [=, this](const result<std::string>& got) {
    trace.add(now_, got.message, got.value);
    const bool is_final = got || got.error == std::errc::invalid_argument;
    if (!is_final && tries > 1) return after(1, [=, this] { ask(index, has_key, tries - 1); });
    // An earlier try may have ended otherwise than by its timeout.
    const std::error_code error = has_key && !is_final ? errc::stopped : got.error;
    history_[index] = {history_[index].type, history_[index].began, now_, error, got.value};
    after(1 + rng_.below(300), [this] { begin_operation(); });
  };
  drive(through);
}

// --- Callers and the transport ---

void simulator::drive(member& from) {
  from.calls->advance(time_at(from));
  caller::effects effects = std::exchange(from.calls->out(), {});
  for (auto& [number, outcome] : effects.results)
    from.open.extract(number).mapped()(std::move(outcome));
  for (caller::attempt& each : effects.attempts)
    transmit(from, std::move(each));
  if (const time_point due = from.calls->next_deadline(); due != base::never) {
    at_member(from, static_cast<std::uint64_t>((due - time_at(from)) / milliseconds(1)),
              [this, &from, due] {
                if (from.calls->next_deadline() == due) drive(from);
              });
  }
}

void simulator::transmit(member& from, caller::attempt made) {
  trace.add(now_, made.address, encode(made.asked));
  const auto handle_reply = [this, &from, life = from.life, made](std::uint64_t delay,
                                                                  const reply& got) {
    trace.add(encode(got));
    if (from.life != life) return;
    at_member(from, delay, [this, &from, made, got] {
      from.calls->handle_reply(made.asked.number, made.address, got, time_at(from));
      drive(from);
    });
  };
  if (made.address.empty())
    return at_member(
        from, 1, [=, this, &from] { serve(from, made.asked, std::bind_front(handle_reply, 1)); });

  const auto send_back = [this, handle_reply, asked = made.asked](reply got) {
    got.caller = asked.caller;
    got.number = asked.number;
    if (rng_.chance(1, 15)) std::swap(got, last_reply_);
    if (rng_.chance(1, 15)) got = {reply_type::retry, "503"};
    if (scenario_.broken == rule::reply_names_request)
      std::tie(got.caller, got.number) = std::tie(asked.caller, asked.number);
    if (rng_.chance(9, 10)) handle_reply(some_delay(), passed_on(got));
  };
  member& to = members_.at(std::stoul(made.address));
  for (unsigned copies = rng_.chance(1, 10) ? 0 : rng_.chance(1, 4) ? 3 : 1; copies > 0; --copies) {
    after(some_delay(), [=, this, &to] {
      at_member(to, 0, [=, this, &to] { serve(to, passed_on(made.asked), send_back); });
    });
  }
}

// --- Holders and the store ---

void simulator::serve(member& at, request asked, respond send) {
  respond done = [this, &at, send = std::move(send)](reply made) {
    made.new_ticket = seen_by(at, false).clocks;
    send(std::move(made));
  };
  if (!at.held && &at == &members_[lease_at_]) {
    at.held =
        std::make_shared<tenure>(tenure{holder("acme", options_, make_, base::rng(rng_.next()))});
  }
  if (!at.held)
    return done(
        {reply_type::redirect, std::to_string(rng_.chance(1, 10) ? rng_.below(3) : lease_at_)});

  if (scenario_.broken == rule::stored_answers) asked.number = rng_.next();
  if (scenario_.broken == rule::expiry) asked.expires = store_.time + std::chrono::minutes(1);
  if (scenario_.broken == rule::deadline) asked.deadline = UINT64_MAX;

  const auto held = at.held;
  if (asked.type == operation::read && held->batch.empty() &&
      has_valid_ticket(asked, at.id, now_ + at.steady_offset)) {
    const bool is_held = held->is_valid || scenario_.broken == rule::lease_for_reads;
    if (const auto made = held->machine.read_at_once("", seen_by(at, is_held))) return done(*made);
  }
  // The I/O driver always turns such a repeat away, but no guarantee may depend on that.
  const bool is_queued = std::ranges::any_of(held->queue, [&](const auto& each) {
    return each.first.caller == asked.caller && each.first.number == asked.number;
  });
  if (is_queued && rng_.chance(1, 2)) return done({reply_type::in_progress});
  held->queue.emplace_back(std::move(asked), std::move(done));
  if (held->batch.empty()) proceed(at, held, holder::need::nothing);
}

void simulator::proceed(member& at, const std::shared_ptr<tenure>& held, holder::need next) {
  while (next == holder::need::nothing) {
    for (std::size_t i = 0; i < held->batch.size(); ++i)
      held->batch[i].second(held->machine.replies().at(i));
    held->batch = std::exchange(held->queue, {});
    if (held->batch.empty()) return;
    std::vector<request> requests;
    for (const auto& [asked, done] : held->batch)
      requests.push_back(asked);
    next = held->machine.begin(std::move(requests), seen_by(at, held->is_valid));
  }
  call_store(at, held, next == holder::need::save);
}

void simulator::call_store(member& at, const std::shared_ptr<tenure>& held, bool is_save) {
  held->machine.notices().clear();
  const auto seen = std::make_shared<std::optional<state_record>>();
  const std::uint64_t delay = some_delay();
  // The call may take effect after the holder has gone on, so it needs copies.
  const state_write write = held->machine.write();
  const state_query query = held->machine.query();
  if (is_save) trace.add(write.state, write.new_version);
  const auto take_effect = [=, this, state = std::string(write.state),
                            answers = std::vector(write.answers.begin(), write.answers.end()),
                            names =
                                std::vector(query.answer_names.begin(), query.answer_names.end())] {
    if (!is_save) return void(*seen = store_.load({"acme", query.known_version, names}));
    state_write late = write;
    late.state = state;
    late.answers = answers;
    if (scenario_.broken == rule::conditional_save) late.old_version = store_.version;
    if (scenario_.broken == rule::unique_answers && late.old_version == store_.version) {
      for (const stored_answer& each : answers)
        store_.answers.erase(each.name);
    }
    *seen = state_record{store_.save(late) ? write.new_version : 0};
  };
  if (rng_.chance(29, 30)) after(delay, take_effect);

  const bool fails = rng_.chance(1, 30);
  at_member(at, std::min<std::uint64_t>(delay + some_delay(), 2000), [=, this, &at] {
    const result<> ended = fails || !*seen ? result<>{errc::timed_out, "slow"} : result<>{};
    const state_record found = seen->value_or(state_record{});
    if (!is_save) {
      if (ended) at.store_start = found.time - milliseconds(now_);
      return proceed(at, held, held->machine.loaded({ended, found}, seen_by(at, held->is_valid)));
    }
    const member_snapshot now =
        seen_by(at, held->is_valid || scenario_.broken == rule::lease_after_save);
    if (!ended && scenario_.broken == rule::load_after_failure) {
      held->machine.saved({{}, true}, now);
      std::ranges::fill(held->machine.replies(), reply{});
    } else {
      held->machine.saved({ended, found.version == write.new_version}, now);
    }
    proceed(at, held, holder::need::nothing);
  });
}

}  // namespace lifering_test::tenancy
