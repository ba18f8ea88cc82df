// Many short runs with random options, inputs and faults, in which the machines' own assertions
// must hold too.
//
// All times are multiples of a run's step, so that events often fall exactly on a deadline. Each
// statement draws at most one random number, unless the language defines the order of the draws.
#include "random_runs.hpp"

#include "cache/loading/cache_store.hpp"
#include "cache/loading/single_flight.hpp"
#include "cache/shards/forwarder.hpp"
#include "cache/shards/simulator.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/sanitized.hpp"

namespace lifering_test {

namespace random_runs_test {
namespace {

using namespace std::chrono_literals;
using detail::cache_store;
using detail::instant;
using detail::operation;
using lifering::errc;
using lifering::base::rng;
using std::chrono::milliseconds;
using text_result = lifering::result<std::string>;

std::uint64_t runs(std::uint64_t count) {
  return is_sanitized ? 1 + count / 20 : count;
}

/// From 0 to `count - 1` units of time.
milliseconds some(rng& random, std::uint64_t count, milliseconds unit) {
  return unit * static_cast<int>(random.below(count));
}

// Groups of cache nodes.

void submit_any_request(shard_simulator& world, shard_simulator::host& at) {
  rng& random = world.random;
  const auto any_key = [&] { return std::to_string(random.below(1 + random.below(40))); };
  if (random.chance(1, 8)) {
    detail::read_list reads(1 + random.below(8));
    for (auto& [key, body] : reads) {
      key = any_key();
      body = random.chance(1, 16) ? "throw" : "";
    }
    return world.submit_with(at.index, std::move(reads), [](const auto&) {});
  }
  detail::shard_request request{
      .id = random.below(1000),
      .kind = one_of(random, {operation::read, operation::read, operation::read, operation::write,
                              operation::write, operation::fill, operation::clear}),
      .timeout_ms = one_of(random, {0U, 20U, 60U, 200U, 1000U}),
      .key = any_key(),
      .waits_for_deadline = random.chance(1, 3)};
  request.shard = detail::shard_of(request.key, world.settings);
  if (request.kind != operation::read)
    request.body.resize(one_of(random, {0U, 5U, 9U, 1500U}), 'v');
  if (random.chance(1, 30)) request.body = "throw";
  if (request.kind == operation::clear && random.chance(1, 2))
    request.body = std::exchange(request.key, {}).substr(0, random.below(2));

  if (const auto& sender = world.hosts[random.below(world.hosts.size())]; random.chance(1, 10)) {
    // The request comes from a forwarder.
    at.node->set_time(at.clock());
    at.node->receive(sender.node ? sender.node->group().self() : 1'000'000, {0, request});
    at.has_input = true;
    return;
  }
  for (auto copies = one_of(random, {1, 1, 1, 3}); copies > 0; --copies)
    world.submit_with(at.index, request, [](detail::outcome, const std::string&) {});
}

void cause_any_event(shard_simulator& world) {
  rng& random = world.random;
  shard_simulator::host& at = world.hosts[random.below(shard_simulator::host_count)];
  const std::size_t other = random.below(shard_simulator::host_count);
  if (!at.node) {
    at.has_seeds = random.chance(3, 4);
    if (random.chance(1, 6)) at.settings.replicas = one_of(random, {1U, 2U, 3U});
    world.start(at.index);
    at.weight = one_of(random, {0U, 1000U, 1000U, 1000U});
    at.gossip.all_have_address = random.chance(3, 4);
    return;
  }
  const std::uint64_t event = random.below(24);
  if (event <= 1) world.crash(at.index);
  if (event == 2) at.leaving = true;
  if (event == 3 || event == 4) at.weight = one_of(random, {0U, 300U, 3000U});
  if (event == 5) at.frozen = true;
  if (event == 6) world.partition(random.next());
  if (event == 7) world.partition(std::uint64_t{1} << at.index);
  if (event == 8 || event == 9) world.cut(at.index, other);
  if (event == 10) at.cut_towards[other] = true;
  if (event == 11) at.firewalled = true;
  if (event == 12) at.loses_large_packets = true;
  if (event == 13) world.gossip_works = false;
  if (event == 14) world.breaks_per_thousand = 30;
  if (event == 15) at.node->group().met_incompatible_group("it differs", random.chance(1, 2));
  if (event == 16) {  // The process is restarted immediately.
    world.crash(at.index);
    world.start(at.index);
  }
  if (event == 17) {
    for (shard_simulator::host& each : world.hosts)
      each.frozen = random.chance(1, 2);
  }
  if (event < 18) return;
  world.heal();
  world.gossip_works = true;
  world.breaks_per_thousand = 0;
  for (shard_simulator::host& each : world.hosts)
    each.firewalled = false;
}

void run_group(std::uint64_t seed) {
  rng choices(~seed);
  const milliseconds lease = one_of(choices, {80ms, 160ms, 160ms});
  const detail::node_settings settings{
      {.replicas = one_of(choices, {1U, 2U, 3U}),
       .request_timeout = one_of(choices, {100ms, 500ms}),
       .peer_timeout = one_of(choices, {40ms, 80ms, 200ms}),
       .lease = lease,
       .partition_timeout = lease * one_of(choices, {2, 4, 8, 20}),
       .move_bytes_per_second = one_of(choices, {0U, 3000U, 60'000U}),
       .max_requests = one_of(choices, {4U, 1000U, 1000U})},
      /*shard_bits=*/one_of(choices, {1U, 2U, 3U})};
  shard_simulator::max_small_group = one_of(choices, {2U, 3U, 6U});
  shard_simulator world(
      seed, settings, 0,
      seed % 2 == 0 ? detail::entry_source::loader : detail::entry_source::clients,
      [&](auto& at) { at.entries.set_limit(seed % 5 == 0 ? 8000 : 1 << 20); });
  world.step_time = one_of(choices, {5ms, 10ms, 10ms});
  world.allow_two_owners = true;
  world.cuts_refuse_connections = choices.chance(1, 4);
  world.has_sidecars = choices.chance(1, 4);
  world.indirect_probes = choices.chance(1, 2);
  world.removes_last_peers = choices.chance(1, 2);
  world.bytes_per_second = one_of(choices, {0U, 0U, 0U, 50'000U});

  std::uint64_t requests_per_hundred = 0;  // For each host and step.
  world.work = [&](shard_simulator::host& at) {
    if (!at.node->is_closed() && world.random.chance(requests_per_hundred, 100))
      submit_any_request(world, at);
  };
  for (std::size_t index = 2 + choices.below(5); index > 0; --index)
    world.start(index - 1);
  for (int turn = 0; turn < 24; ++turn) {
    if (turn % 3 == 0) requests_per_hundred = one_of(choices, {0U, 3U, 10U, 30U});
    world.workload = choices.chance(1, 10);
    world.run_for(one_of(choices, {20ms, 60ms, lease, 3 * lease, 6 * lease}));
    cause_any_event(world);
  }
  shard_simulator::max_small_group = shard_simulator::host_count;
}

TEST_CASE("simulated cache nodes violate no invariant under random options and faults") {
  for (std::uint64_t seed = 0; seed < runs(140); ++seed)
    run_group(seed);
}

// The forwarder.

struct forwarder_outputs final : detail::effects {
  void send(detail::node_id to, const detail::message& outgoing) override {
    const auto& request = std::get<detail::shard_request>(outgoing.body);
    trace.add(to, request.id, request.timeout_ms);
    outstanding.emplace_back(to, request.id);
  }
  void complete(detail::call_id id, detail::outcome result, std::string body) override {
    trace.add(id, result, body);
    REQUIRE(waiting.erase(id) == 1);
  }
  void complete_many(detail::call_id, std::vector<detail::response>) override {}

  trace_checksum trace;
  std::set<detail::call_id> waiting;
  std::vector<std::pair<detail::node_id, detail::call_id>> outstanding;
};

TEST_CASE(
    "a node that has left completes each forwarded request exactly once, however the members "
    "respond") {
  using detail::outcome;
  const lifering::cache_node_options settings{.peer_timeout = 30ms, .max_requests = 4};
  forwarder_outputs out;
  rng random(1);
  for (int run = 0; run < 100; ++run) {
    detail::forwarder requests(settings, out, {1, 2, 3, 4});
    instant now{};
    for (detail::call_id id = 1; id < 60; ++id) {
      requests.set_time(now += some(random, 2, 10ms));
      if (random.chance(1, 3)) {
        out.waiting.insert(id);
        requests.submit(
            {.id = id,
             .kind = one_of(random, {operation::read, operation::write, operation::clear}),
             .timeout_ms = one_of(random, {0U, 20U, 60U, 100U})});
      }
      if (!out.outstanding.empty() && random.chance(1, 2)) {
        const auto [member, request_id] = out.outstanding.back();
        if (random.chance(3, 4)) out.outstanding.pop_back();
        const outcome result =
            one_of(random, {outcome::done, outcome::busy, outcome::unavailable, outcome::unknown});
        requests.on_response(member, {request_id, result, "body"});
      }
      if (random.chance(1, 30)) requests.disconnected(1 + random.below(4));
      requests.advance();
      out.trace.add(requests.next_deadline().count());
    }
    requests.abort();
    REQUIRE(out.waiting.empty());
    out.outstanding.clear();
  }
  report_trace(out.trace.value(), 1);
}

// The store.

/// Returns a checksum of all that the stores returned.
std::uint64_t run_store(std::uint64_t seed) {
  using time_point = register_store::clock::time_point;
  rng random(seed);
  trace_checksum trace;
  time_point now(100s);
  const auto any_limit = [&] { return one_of(random, {200U, 792U, 800U, 3192U, 4000U}); };
  std::array<register_store, 2> stores{register_store(any_limit(), 2), register_store(any_limit())};
  for (register_store& each : stores) {
    each.replace_clock([&] { return now; });
    each.set_has_backups(seed % 4 != 0);
  }
  const auto add_entry = [&](const std::optional<register_store::entry>& found) {
    if (!found) return;
    trace.add(found->value, found->expires.time_since_epoch().count(),
              found->last_used.time_since_epoch().count(), found->was_found);
  };
  for (int step = 0; step < 2000; ++step) {
    now += some(random, 2, 250ms);
    const std::size_t index = random.below(2);
    register_store& store = stores[index];
    const auto shard = static_cast<detail::shard_id>(random.below(3));
    const std::string key = std::to_string(10 + random.below(1 + random.below(20)));
    const std::uint64_t action = random.below(100);
    if (action < 25) {
      const std::string value(8 + 10 * random.below(14), static_cast<char>('a' + step % 26));
      const auto expires = random.chance(1, 2) ? store.never : now + some(random, 40, 250ms);
      trace.add(store.put(shard, key, value, expires));
    } else if (action < 45) {
      add_entry(store.find(shard, key));
    } else if (action < 55) {
      add_entry(store.peek(shard, key));
    } else if (action < 70) {
      add_entry(
          store.find_as_reader(shard, detail::hashed_key::of(key, detail::key_format::plain), now));
    } else if (action < 82) {
      const std::optional<std::string> saved = store.save(shard, key);
      trace.add(saved.value_or("none"));
      stores[1 - index].restore(shard, key, saved);
    } else if (action < 86) {
      store.erase(shard, key);
    } else if (action < 90) {
      for (const std::string& each : keys_in(store, shard))
        trace.add(each);
    } else if (action < 94) {
      for (const auto& [its_shard, its_key] : store.keys_to_refresh())
        trace.add(its_shard, its_key);
    } else if (action == 94) {
      store.clear(shard, key.substr(0, random.below(2)));
    } else if (action == 95) {
      store.set_limit(any_limit());
    } else if (store.gate().covers(shard)) {
      store.gate().open(shard, instant::max());
    }
    const register_store::usage used = store.used();
    trace.add(used.entries, used.bytes, used.evictions,
              store.gate().covers(shard) && store.gate().enter(shard) != nullptr);
  }
  return trace.value();
}

TEST_CASE("two runs with the same seed make a store keep and evict the same entries") {
  for (std::uint64_t seed = 0; seed < runs(20); ++seed) {
    CAPTURE(seed);
    const std::uint64_t first = run_store(seed);
    report_trace(first, seed);
    CHECK(run_store(seed) == first);
  }
}

// Loading.

/// Three members in front of one store. Their requests and their loaders are slow or fail at
/// random.
class loading_run {
 public:
  /// With `has_large_values`, many keys are loaded concurrently, and each value has 1 MB.
  loading_run(std::uint64_t seed, bool has_large_values)
      : random_(seed), has_large_values_(has_large_values) {
    now = 1h;
    store_.replace_clock([] { return cache_store::clock::time_point(now); });
    for (detail::node_id id = 1; id <= (has_large_values ? 1 : 3); ++id)
      members_.emplace_back(*this, id);
    const int steps = has_large_values ? 48 : 800;
    for (int step = 0; step < steps; ++step) {
      if (step % 40 == 0) change_conditions();
      if (step == steps * 7 / 8) members_[0].has_left = random_.chance(1, 2);
      run_step(step == steps * 15 / 16);
    }
    report_trace(trace_.value(), seed);
  }

 private:
  using single_flight = detail::single_flight;

  struct member final : single_flight::effects {
    member(loading_run& of, detail::node_id own)
        : run(of), id(own), machine(run.settings_, run.max_fetches_, own << 32, *this) {}

    void submit(detail::shard_request request, detail::reply then) override {
      run.trace_.add(id, request.kind, request.key, request.timeout_ms, request.waits_for_deadline);
      add_bytes(run.trace_, request.body);
      // Large values are slow to send, so that they pile up.
      const milliseconds delay = request.body.size() > 1 << 20 ? 8 * run.step_ : run.any_delay();
      run.after(delay, [this, sent = std::move(request), then] {
        const text_result response = run.execute(sent, has_left);
        run.after(run.any_delay(), [then, response] { then(response); });
      });
    }
    void submit_many(detail::read_list reads, detail::multi_reply then) override {
      run.trace_.add(id, reads.size());
      run.after(run.any_delay(), [this, reads, then] {
        detail::read_results responses;
        for (const auto& [key, body] : reads)
          responses.push_back(run.execute({.key = key, .body = body}, has_left));
        run.after(run.any_delay(), [then, responses] { then(responses); });
      });
    }
    void call_loader(detail::loader_call next) override {
      rng& random = run.random_;
      const milliseconds time = run.step_ * one_of(random, {0, 1, 2, load_steps, load_steps});
      for (const detail::load& each : next.loads) {
        run.trace_.add(id, next.id, each.id, each.key, each.began.count(), each.has_lock(),
                       each.kind == detail::load_kind::refresh);
        detail::load_outcome loaded = detail::loaded_value{run.any_value()};
        if (random.chance(1, 10)) loaded->value.reset();
        if (random.chance(failures_per_four, 4))
          loaded = lifering::failure(errc::unreachable, "down");
        if (const auto expiry = run.any_expiry(); loaded) loaded->expiry = expiry;
        run.after(time,
                  [this, each, outcome = std::move(loaded)] { machine.on_loaded(each, outcome); });
      }
      run.after(time, [this, call = next.id] { machine.on_call_returned(call); });
    }
    void complete_get(single_flight::caller_id to, text_result outcome, bool is_hit) override {
      trace_checksum one;
      one.add(to, outcome.error().value(), outcome.message(), is_hit);
      add_bytes(one, detail::bytes_of(outcome));
      run.results_ += one.value();
      REQUIRE(callers.erase(to) == 1);
    }
    void count_failed_load() override { run.trace_.add(id, "failed"); }
    detail::load_id near_version(const std::string& key) override {
      return near.contains(key) ? near.at(key).first : 0;
    }
    std::optional<detail::loaded_value> near_value(const std::string& key,
                                                   detail::load_id version) override {
      if (run.random_.chance(1, 4)) near.erase(key);
      if (!near.contains(key) || near.at(key).first != version) return std::nullopt;
      return near.at(key).second;
    }
    void store_near_entry(const std::string& key, const detail::record& copy) override {
      run.trace_.add(key, copy.version, copy.refresh_at.count(), copy.served_until.count(),
                     copy.stale_until.count());
      near.insert_or_assign(key, std::pair{copy.version, copy.to_loaded()});
    }
    std::size_t waiting_callers() override { return callers.size(); }
    detail::node_id own_id() override { return has_left ? 0 : id; }
    bool was_removed(detail::node_id other) override { return other == run.removed_; }
    detail::node_id owner_of(const std::string& key) override {
      return 1 + static_cast<detail::node_id>(key.back() % 3);
    }

    loading_run& run;
    const detail::node_id id;
    single_flight machine;
    std::map<std::string, std::pair<detail::load_id, detail::loaded_value>> near;
    std::set<single_flight::caller_id> callers;
    bool has_left = false;
    int load_steps = 0;  ///< How long a slow load takes.
    std::uint64_t failures_per_four = 0;
  };

  void after(milliseconds pause, std::function<void()> then) {
    events_.emplace(now + pause, std::move(then));
  }
  milliseconds any_delay() { return some(random_, 1 + random_.below(delay_steps_), step_); }
  std::string any_key() { return std::to_string(random_.below(key_count_)); }
  std::optional<milliseconds> any_expiry() {
    return random_.chance(1, 6) ? std::optional(some(random_, 3, 10 * step_)) : std::nullopt;
  }
  std::string any_value() {
    std::string made = std::to_string(++last_value_);
    made.resize(has_large_values_ ? 1 << 20
                                  : one_of(random_, {6U, 6U, 6U, 1023U, 1024U, 2000U, 16'384U}));
    return made;
  }

  text_result execute(const detail::shard_request& request, bool sender_has_left) {
    const bool reads = request.kind == operation::read;
    if (sender_has_left && !reads) return lifering::failure(errc::stopped, "left");
    const bool fails = random_.chance(failures_per_eight_, 8);
    if (fails && random_.chance(1, 2)) return lifering::failure(errc::unreachable, "refused");
    std::string response = reads ? store_.read(0, request.key, request.body)
                                 : store_.write(0, request.key, request.body);
    add_bytes(trace_, response);
    if (const auto stored = store_.peek(0, request.key))
      trace_.add(stored->value.size(), stored->expires.time_since_epoch().count());
    if (fails) return lifering::failure(errc::timed_out, "no response");
    return response;
  }

  void change_conditions() {
    delay_steps_ = has_large_values_ ? 1 : one_of(random_, {1U, 2U, 3U, 12U});
    failures_per_eight_ =
        has_large_values_ ? random_.below(3) : one_of(random_, {0U, 0U, 0U, 1U, 7U});
    inputs_per_eight_ = has_large_values_ ? 8 : one_of(random_, {0U, 1U, 3U, 8U});
    removed_ = 1 + random_.below(12);
    for (member& each : members_) {
      each.load_steps = has_large_values_ ? 1 : one_of(random_, {3, 10, 20, 50, 100});
      each.failures_per_four = has_large_values_ ? 0 : one_of(random_, {0U, 0U, 1U, 4U});
    }
  }

  void get(member& at, const std::string& key, detail::batch_id batch = 0) {
    const instant began = now - some(random_, 2, step_);
    int timeout_steps = one_of(random_, {2, 8, 20, 60, 200});
    if (has_large_values_) timeout_steps = random_.chance(1, 12) ? 4 : 400;
    at.callers.insert(++last_caller_);
    at.machine.get(key, began, began + step_ * timeout_steps, last_caller_, batch);
  }

  void give_any_input(member& at) {
    const std::string key = any_key();
    const std::uint64_t action = has_large_values_ ? 0 : random_.below(20);
    if (action <= 2) {
      const detail::batch_id batch = at.machine.new_batch();
      for (int i = 0; i < 3; ++i)
        random_.chance(1, 6) ? at.machine.refresh(any_key(), batch) : get(at, any_key(), batch);
    } else if (action == 3) {
      at.machine.prefetch(key);
    } else if (action == 4) {
      at.machine.refresh(key);
    } else if (action <= 6) {
      at.machine.cancel(key, last_caller_ - random_.below(2));
    } else if (action == 7) {
      const std::string value = any_value();
      store_.write(
          0, key,
          cache_store::set(detail::record::of(value, last_value_, any_expiry(), settings_)));
    } else if (action == 8) {
      store_.erase(0, key);
    } else if (action == 9) {
      if (random_.chance(3, 4)) store_.gate().open(0, now + some(random_, 8, step_));
      const auto hit =
          store_.try_hit(0, detail::hashed_key::of(key, store_.format()), [] { return now; });
      trace_.add(bool(hit), hit.value.has_value());
      add_bytes(trace_, hit.value.value_or(""));
    } else {
      get(at, key);
    }
  }

  void run_step(bool stops) {
    now += step_;
    for (member& each : members_)
      each.machine.set_time(now);
    if (random_.chance(inputs_per_eight_, 8))
      give_any_input(members_[random_.below(members_.size())]);
    if (stops) {
      members_.back().machine.stop();
      after(some(random_, 10, step_), [this] { members_.back().machine.abandon_loads(); });
    }
    do {
      while (!events_.empty() && events_.begin()->first <= now)
        events_.extract(events_.begin()).mapped()();
      for (member& each : members_) {
        each.machine.advance();
        trace_.add(each.machine.next_deadline().count(), results_);
      }
    } while (!events_.empty() && events_.begin()->first <= now && random_.chance(3, 4));
  }

  static inline instant now{};  ///< It is static because try_hit() takes a plain function.

  rng random_;
  const bool has_large_values_;
  const milliseconds step_ = one_of(random_, {1ms, 5ms, 25ms, 50ms, 250ms});
  const lifering::cache_options settings_{
      .expiry =
          one_of<milliseconds>(random_, {milliseconds::max(), 8 * step_, 20 * step_, 40 * step_}),
      .refresh_ahead = step_ * one_of(random_, {0, 4, 30}),
      .stale_if_error = step_ * one_of(random_, {0, 10, 40, 200}),
      .near_time = step_ * one_of(random_, {0, 1, 4}),
      .load_timeout = step_ * (has_large_values_ ? 200 : one_of(random_, {10, 20, 60})),
      .loaders = has_large_values_ ? 4 : one_of(random_, {1U, 2U, 100U})};
  const std::size_t max_fetches_ = has_large_values_ ? 1000 : one_of(random_, {2U, 6U, 100U});
  const std::uint64_t key_count_ = has_large_values_ ? 1000 : one_of(random_, {1U, 3U, 8U});
  cache_store store_{one_of(random_, {1200U, 12'000U, 200'000U, 200'000U}), 0};
  std::deque<member> members_;
  std::multimap<instant, std::function<void()>> events_;
  trace_checksum trace_;
  /// The sum of the results' checksums, since stop() completes its callers in any order.
  std::uint64_t results_ = 0;
  std::uint64_t last_caller_ = 0;
  std::uint64_t last_value_ = 0;

  std::uint64_t delay_steps_ = 1;
  std::uint64_t failures_per_eight_ = 0;  ///< Of the requests to the store.
  std::uint64_t inputs_per_eight_ = 0;    ///< Of the steps.
  detail::node_id removed_ = 0;
};

TEST_CASE("no get is completed twice, however slow or faulty the loaders and the store are") {
  for (std::uint64_t seed = 0; seed < runs(120); ++seed) {
    CAPTURE(seed);
    loading_run(seed, seed % 30 == 29);
  }
}

}  // namespace
}  // namespace random_runs_test
}  // namespace lifering_test
