// What the application and its clients see while keys move, in the simulator.
#include <algorithm>

#include "seeds.hpp"
#include "simulator.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/sanitized.hpp"

namespace lifering_test::holders {
namespace {

const std::vector<std::string> no_errors;

/// Makes one handler of one key behave differently.
void misbehave(simulator& world, handler_kind kind, const std::string& key, handler_behavior does) {
  const bool is_of_job = kind == handler_kind::start || kind == handler_kind::stop;
  (is_of_job ? world.job_control : world.application) = [=](handler_kind called, const auto& with) {
    return called == kind && with == key ? does : handler_behavior{};
  };
}

/// Models a database with a fixed latency and number of connections, which serves `release` calls
/// in order. Only modified keys are stored; for other keys, `release` returns immediately.
void store_through_pool(simulator& world, std::size_t connections, duration each,
                        unsigned changed_percent = 100) {
  world.application = [=, &world, free_at = std::vector<duration>(connections),
                       next = std::size_t{0}](handler_kind kind, const std::string&) mutable {
    if (kind != handler_kind::release) return handler_behavior{};
    if (!world.random.chance(changed_percent, 100)) return handler_behavior{100us};
    duration& end = free_at[next++ % free_at.size()];
    end = std::max(end, world.now()) + each;
    return handler_behavior{end - world.now()};
  };
}

/// The `release` of each key does what `of` returns for the key's number.
void release_as(simulator& world, std::function<handler_behavior(int)> of) {
  world.application = [of](handler_kind kind, const std::string& key) {
    return kind == handler_kind::release ? of(std::stoi(key.substr(4))) : handler_behavior{};
  };
}

duration time_to_leave(simulator& world, simulator::process& leaver,
                       duration time_limit = simulator::default_release_time) {
  world.leave(leaver, time_limit);
  return world.run_until([&] { return leaver.shards.has_left(); });
}

TEST_CASE(
    "a leave with many keys takes only as long as the database needs, and requests wait briefly",
    "[long]") {
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", is_sanitized ? 6'000 : 30'000);
  simulator::process& leaver = *world.start_group(2, {.shard_bits = 9}).front();
  const auto keys = static_cast<int>(leaver.keys.statistics().active);
  const auto released_before = leaver.keys.statistics().released;
  store_through_pool(world, 1, 500us);
  world.start_clients(simulator::numbered("job-", 200), 100ms);
  CHECK(time_to_leave(world, leaver) < keys * 500us + 100ms);
  CHECK(leaver.keys.statistics().released - released_before == static_cast<unsigned>(keys));
  CHECK(world.clients.errors == no_errors);
  CHECK(world.clients.longest_wait < 300ms);
}

TEST_CASE("a handoff keeps a slow database busy without building a long queue") {
  const bool leaves = GENERATE(true, false);
  const int changed_percent = GENERATE(100, 20);
  CAPTURE(leaves, changed_percent);
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", 100'000 / changed_percent);
  simulator::process& source =
      *world.start_group(1, {.shard_bits = 8, .max_calls = leaves ? 32U : 256U}).front();
  store_through_pool(world, 8, 300ms, static_cast<unsigned>(changed_percent));
  world.start_clients(simulator::numbered("job-", 100), 500ms);
  if (leaves) world.after(4400ms, [&] { world.leave(source, 1min); });
  world.start("taker", {.shard_bits = 8});
  world.run_for(4500ms);
  const duration took = world.run_until(
      [&] { return source.shards.held() == source.shards.sessions().assigned_to_us(); });
  const int stored = static_cast<int>(source.keys.statistics().released) * changed_percent / 100;
  CHECK(took < stored * 300ms / 8 + (changed_percent == 100 ? 1s : 3s));
  CHECK(stored > 400);
  CHECK(world.lost() == 0);
  CHECK(world.clients.errors == no_errors);
  CHECK(world.clients.longest_wait < (leaves ? 4s : 2500ms));
}

TEST_CASE(
    "a leave loses no key even if `release` queues in the database for longer than "
    "release_timeout") {
  traced_simulator world(1);
  simulator::process& only = *world.start_group(1).front();
  store_through_pool(world, 1, 1s);
  CHECK(time_to_leave(world, only, 25s) < 25s);
  CHECK(only.keys.statistics().released == world.jobs.size());
}

TEST_CASE(
    "a leave runs many `release` calls concurrently if they are slow but don't delay each other") {
  const int changed_percent = GENERATE(100, 50);
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", 100'000 / changed_percent);
  simulator::process& only = *world.start_group(1, {.shard_bits = 8}).front();
  store_through_pool(world, 1000, 2s, static_cast<unsigned>(changed_percent));
  CHECK(time_to_leave(world, only) < 13s);
}

TEST_CASE(
    "when a leave overloads a slow database, the warning about stuck keys mentions max_threads") {
  const std::size_t keys = GENERATE(1U, 1000U);
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", static_cast<int>(keys));
  simulator::process& only = *world.start_group(1, {.shard_bits = 8}).front();
  store_through_pool(world, 2, keys == 1 ? 20s : 300ms);
  time_to_leave(world, only, 25s);
  const auto warning =
      std::ranges::find(only.notices, notice::kind::handler_is_stuck, &notice::type);
  REQUIRE(warning != only.notices.end());
  CHECK(warning->text.ends_with("reduce ownership_options::max_threads (currently 256).") ==
        (keys > 1));
}

TEST_CASE("a leave runs max_threads `release` calls concurrently, even if their durations vary") {
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", 1000);
  simulator::process& only = *world.start_group(1, {.shard_bits = 8}).front();
  release_as(world, [](int key) { return handler_behavior{30ms * (2 + key * 7919 % 197)}; });
  std::size_t most = 0;
  world.leave(only);
  world.run_until([&] {
    most = std::max(most, only.running_handlers.size());
    return only.shards.has_left();
  });
  CHECK(most == 256);
  CHECK(only.keys.statistics().released == world.jobs.size());
}

TEST_CASE("a leave releases every healthy key, even if `release` fails or hangs for other keys",
          "[long]") {
  with_seeds(12, [](simulator& world) {
    const auto any_of = [&](auto... choices) {
      return std::array{choices...}.at(world.random.below(sizeof...(choices)));
    };
    const int keys = any_of(40, 400, is_sanitized ? 1000 : 4000);
    const int one_in = any_of(2, 4, 50);
    const handler_behavior faulty =
        any_of(handler_behavior{2ms, false}, handler_behavior{3s, false}, handler_behavior{1h});
    const duration healthy = any_of(1ms, 20ms, 100ms);
    const std::size_t max_calls = any_of(healthy < 100ms ? 16U : 64U, 256U);
    world.jobs = simulator::numbered("job-", keys);
    auto& only = *world.start_group(1, {.shard_bits = 8, .max_calls = max_calls}).front();
    release_as(world, [=](int key) { return key % one_in ? handler_behavior{healthy} : faulty; });
    // Some keys can be tried only when the retries of the faulty ones are under way.
    for (int key = 1; key < 40; key += 8) {
      world.request(only, "job-" + std::to_string(key),
                    [&](auto&, auto&, auto end) { world.after(6s, end); });
    }
    world.run_for(10ms);
    const duration took = time_to_leave(world, only);
    CHECK((took >= simulator::default_release_time &&
           took < simulator::default_release_time + 600ms));
    CHECK(only.keys.statistics().lost_in_leave ==
          static_cast<unsigned>(keys / one_in + (keys < one_in)));
  });
}

TEST_CASE(
    "a short leave waits half of its timeout for an outstanding guard, and then releases the key") {
  traced_simulator world(1);
  simulator::process& only = *world.start_group(1).front();
  world.request(only, "job-0", [](auto&, auto&, auto) {});
  world.run_for(10ms);
  const duration took = time_to_leave(world, only, 3s);
  CHECK((took >= 1500ms && took < 1600ms));
  CHECK(world.lost() == 0);
}

TEST_CASE(
    "a leave waits for the slowly closing streams of all shards concurrently, not shard by shard",
    "[long]") {
  const milliseconds closing = GENERATE(100ms, 2000ms);
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", is_sanitized ? 4'000 : 16'000);
  // One shard then saturates the handler threads, as with 100,000 keys and default options.
  simulator::process& only = *world.start_group(1, {.shard_bits = 9, .max_calls = 8}).front();
  store_through_pool(world, 8, 2ms);
  std::list<std::stop_callback<std::function<void()>>> streams;
  for (std::size_t i = 0; i < world.jobs.size(); i += 10) {
    world.request(only, world.jobs[i], [&](auto&, const tenure_data_ptr& held, auto end) {
      streams.emplace_back(held->stop().get_token(), [&, end] { world.after(closing, end); });
    });
  }
  world.run_for(100ms);
  const duration needed = static_cast<int>(world.jobs.size()) * 250us;
  CHECK(time_to_leave(world, only) < needed + 2 * closing + 1s);
  CHECK(only.keys.statistics().released == world.jobs.size());
}

TEST_CASE("a long-running request gets a stop request when its key must move") {
  traced_simulator world(1);
  world.start_group(2);
  simulator::process& holder = *world.holder_of("job-0");
  tenure_data_ptr held;
  std::function<void()> end_stream;
  world.request(holder, "job-0", [&](auto&, const tenure_data_ptr& entered, auto end) {
    held = entered;
    end_stream = end;
  });
  world.run_for(1s);
  CHECK(!held->stop().stop_requested());
  world.leave(holder);
  world.run_for(100ms);
  CHECK(held->stop().stop_requested());
  CHECK(holder.shards.held().size() == 1);
  SECTION("if the request ends, the key moves immediately") {
    end_stream();
    CHECK(world.settle() < 200ms);
    CHECK(world.clients.errors == no_errors);
  }
  SECTION("if the request continues, its guard becomes invalid after release_timeout") {
    world.run_for(7800ms);
    CHECK((held->are_guards_valid && held->is_live));
    world.run_for(300ms);
    CHECK(!held->are_guards_valid);
    CHECK(holder.shards.has_left());
    CHECK(holder.has_notice(notice::kind::guards_overdue));
  }
  CHECK(world.lost() == 0);
}

TEST_CASE(
    "a handoff doesn't deadlock if requests for different keys continuously call each other") {
  traced_simulator world(GENERATE(1U, 2U, 3U));
  world.jobs.clear();
  simulator::process& leaver = *world.start_group(3, {.shard_bits = 10}).front();
  const auto call_partner = [&](const std::string& key) -> simulator::work {
    const std::string partner = 't' + std::to_string(std::stoi(key.substr(1)) ^ 1);
    return [&world, partner](simulator::process& at, const tenure_data_ptr&, auto end) {
      world.after(10ms, [&world, &at, partner, end] { world.request(at, partner, {}, end); });
    };
  };
  for (int clients = 0; clients < 3; ++clients)
    world.start_clients(simulator::numbered("t", 40), 2ms, call_partner);
  world.run_for(200ms);
  CHECK(time_to_leave(world, leaver) < 4s);
  CHECK(world.clients.errors == no_errors);
  CHECK(world.clients.longest_wait < 2s);
}

TEST_CASE(
    "a request that starts during the handoff of its shard still gets the full release_timeout") {
  traced_simulator world(GENERATE(1U, 2U, 3U));
  world.start_group(2);
  simulator::process& leaver = *world.holder_of("job-0");
  const auto export_data = [&](auto&, auto&, auto end) { world.after(6500ms, end); };
  for (int i = 0; i < 60; ++i)
    world.after(250ms * i, [&] { world.request(leaver, "job-0", export_data); });
  world.run_for(3s);
  CHECK(time_to_leave(world, leaver) < 11s);
  CHECK(world.clients.errors == no_errors);
  CHECK(!leaver.has_notice(notice::kind::guards_overdue));
}

TEST_CASE("no key is lost if a member joins while the application's database is down") {
  traced_simulator world(1);
  world.start_group(3);
  world.application = [](handler_kind kind, const std::string&) {
    return handler_behavior{.succeeds = kind != handler_kind::release};
  };
  world.start_clients(world.jobs, 100ms);
  const auto released_before = world.calls(handler_kind::release);
  simulator::process& late = world.start("late");
  world.run_for(120s);
  CHECK(late.keys.statistics().acquired == 0);
  // Each of about six keys has had eleven attempts.
  CHECK(world.calls(handler_kind::release) - released_before < 120);
  CHECK(world.restarts() > 0);
  world.application = {};
  CHECK(world.settle() < 21s);
  CHECK(world.lost() == 0);
  CHECK(world.clients.errors == no_errors);
  CHECK(world.clients.longest_wait < 400ms);
}

TEST_CASE(
    "stopped jobs restart if their handoff is blocked by `release` errors and the new member "
    "leaves") {
  with_seeds(6, [](simulator& world) {
    world.jobs = simulator::numbered("job-", 200);
    world.start_group(3, {.shard_bits = 4});
    // A guard makes its shard stop all jobs, including those whose release is never attempted.
    world.start_clients(simulator::numbered("job-", 40), 10ms, [&](const std::string&) {
      return [&](auto&, auto&, auto end) { world.after(20ms, end); };
    });
    release_as(world, [](int) { return handler_behavior{.succeeds = false}; });
    simulator::process& late = world.start("late", {.shard_bits = 4});
    world.run_for(5s + duration(world.random.below(10'000'000'000)));
    world.leave(late);
    CHECK(world.settle() < 2s);
    CHECK(world.restarts() > 0);
    CHECK(world.lost() == 0);
  });
}

TEST_CASE(
    "a handoff that is blocked by `release` errors at most triples the rate of lease store "
    "requests") {
  const bool drains = GENERATE(true, false);
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", 100);
  const auto group = world.start_group(3);
  world.start_clients(world.jobs, 50ms);
  const auto most_calls_in_20_s = [&] {
    std::vector<std::uint64_t> calls;
    for (const simulator::process* each : world.running())
      calls.push_back(each->shards.statistics().requests);
    world.run_for(20s);
    for (std::size_t i = 0; i < calls.size(); ++i)
      calls[i] = world.running()[i]->shards.statistics().requests - calls[i];
    return std::ranges::max(calls);
  };
  const std::uint64_t usual = most_calls_in_20_s();
  release_as(world, [](int) { return handler_behavior{.succeeds = false}; });
  if (drains) group[0]->phase = lifering::member_phase::draining;
  if (!drains) world.start("late");
  world.gossip_soon();
  world.run_for(7s);
  CHECK(most_calls_in_20_s() <= 3 * usual);
  CHECK(!group[0]->keys.unreleased_keys().empty());
  CHECK(world.clients.errors == no_errors);
}

TEST_CASE("a `release` that succeeds after release_timeout still lets its shard move") {
  const auto [keys, is_even] = GENERATE(table<int, bool>({{4, true}, {60, true}, {24, false}}));
  CAPTURE(keys, is_even);
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", keys);
  simulator::process& source = *world.start_group(1, {.shard_bits = 3}).front();
  release_as(world, [is_even = is_even](int key) {
    return handler_behavior{8500ms + (is_even ? 1us * key : 3s * (key % 5))};
  });
  world.start_clients(world.jobs, 200ms);
  source.phase = lifering::member_phase::draining;
  world.start("taker", {.shard_bits = 3});
  world.run_until([&] { return source.shards.held().empty(); }, 200s);
  CHECK(world.lost() == 0);
  if (is_even) CHECK(source.keys.statistics().acquired == world.jobs.size());
}

TEST_CASE(
    "a key that can't be released doesn't cause repeated releases of the other keys in its shard") {
  traced_simulator world(1);
  world.start_group(2, {.shard_bits = 1});
  simulator::process& source = *world.holder_of("job-0");
  misbehave(world, handler_kind::release, "job-0", {.succeeds = false});
  source.phase = lifering::member_phase::draining;
  world.gossip_soon();
  world.run_for(2s);
  const std::uint64_t released = source.keys.statistics().released;
  world.run_for(120s);
  CHECK(source.keys.statistics().released == released);
  CHECK(std::ranges::all_of(world.jobs, [&](const auto& job) { return world.holder_of(job); }));
}

TEST_CASE(
    "if every `release` takes 3 s to fail during a handoff, requests still succeed within 3.5 s") {
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", 400);
  world.start_group(1, {.shard_bits = 3});
  world.application = [](handler_kind kind, const std::string&) {
    return kind == handler_kind::release ? handler_behavior{3s, false} : handler_behavior{};
  };
  world.start_clients(simulator::numbered("job-", 100), 1s);
  world.start("late", {.shard_bits = 3});
  world.run_for(60s);
  CHECK(world.clients.errors == no_errors);
  CHECK(world.clients.longest_wait < 3500ms);
  world.application = {};
  world.settle();
  CHECK(world.lost() == 0);
}

TEST_CASE("if the database hangs during a move, the number of stuck keys stays small") {
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", 400);
  simulator::process& source = *world.start_group(1).front();
  world.application = [&](handler_kind kind, const std::string&) {
    return kind == handler_kind::release ? handler_behavior{120s, false} : handler_behavior{};
  };
  world.start("late");
  world.run_for(120s);
  CHECK(source.keys.stuck_keys().size() <= 16);
  world.application = {};
  world.settle();
  CHECK(world.lost() == 0);
}

TEST_CASE(
    "a drain reports a key that it can't release, and keeps serving it with a new stop token") {
  traced_simulator world(1);
  world.start_group(2);
  simulator::process& holder = *world.holder_of("job-0");
  const auto stop_token_of_a_request = [&] {
    std::stop_token token;
    world.request(holder, "job-0", [&](auto& at, const tenure_data_ptr& held, auto end) {
      if (&at == &holder) token = held->stop().get_token();
      end();
    });
    world.run_for(10ms);
    return token;
  };
  const std::stop_token first = stop_token_of_a_request();
  misbehave(world, handler_kind::release, "job-0", {.succeeds = false});
  holder.phase = lifering::member_phase::draining;
  world.gossip_soon();
  world.run_for(60s);
  const std::stop_token later = stop_token_of_a_request();
  CHECK((first.stop_requested() && later.stop_possible() && !later.stop_requested()));
  CHECK(holder.shards.held().size() == 1);
  CHECK(holder.keys.unreleased_keys() == std::vector<std::string>{"job-0"});
  CHECK(holder.keys.list_keys(1, world.clock_of(holder)).at(0).stage == "unreleased");

  SECTION("canceling the drain clears the report") {
    holder.phase = lifering::member_phase::serving;
    world.gossip_soon();
    world.run_for(1s);
    CHECK(holder.keys.unreleased_keys().empty());
    CHECK(world.lost() == 0);
  }
  SECTION("a leave abandons the key") {
    time_to_leave(world, holder);
    CHECK(holder.has_notice(notice::kind::keys_abandoned));
    CHECK(holder.keys.statistics().lost_in_leave == 1);
  }
}

TEST_CASE("a deactivated key is served until its `release` succeeds, and is not lost") {
  traced_simulator world(1);
  simulator::process& only = *world.start_group(1).front();
  misbehave(world, handler_kind::release, "job-0", {.succeeds = false});
  world.act(only, [&](time_point now) { only.keys.deactivate("job-0", now); });
  CHECK(!only.keys.try_enter("job-0", [&] { return world.clock_of(only); }).tenure);
  world.start_clients({"job-0"}, 100ms);
  world.run_for(100s);
  CHECK(only.keys.list_keys(1, world.clock_of(only)).at(0).stage == "unreleased");
  CHECK(only.keys.error_message(world.clock_of(only))
            .starts_with("release handler failed for \"job-0\""));
  world.application = {};
  world.run_for(21s);
  CHECK(only.keys.statistics().released == 1);
  CHECK(only.keys.statistics().acquired == world.jobs.size() + 1);
  CHECK(world.lost() == 0);
  CHECK(world.clients.errors == no_errors);
  CHECK(world.clients.longest_wait < 20ms);
}

TEST_CASE("a job whose `start` fails is stopped, reported and retried, and keeps its state") {
  traced_simulator world(1);
  simulator::process& only = *world.start_group(1).front();
  misbehave(world, handler_kind::start, "job-0", {.succeeds = false});
  world.stores[0].is_down = true;
  world.run_for(5s);
  world.stores[0].is_down = false;
  world.run_for(30s);
  CHECK(only.keys.error_message(world.clock_of(only)) ==
        "start handler failed for key \"job-0\": the database is down");
  world.request(only, "job-0");
  world.run_for(20ms);
  CHECK(world.clients.errors == std::vector<std::string>{"the database is down"});
  SECTION("the job runs once `start` succeeds") {
    world.job_control = {};
    CHECK(world.settle() <= 2100ms);
    CHECK(only.keys.statistics().acquired == world.jobs.size());
  }
  SECTION("a leave releases its key") {
    CHECK(time_to_leave(world, only) < 1s);
    CHECK(only.keys.statistics().released == world.jobs.size());
  }
}

TEST_CASE("a shard with many keys moves although some `release` calls fail randomly") {
  const duration fails_after = GENERATE(2ms, 350ms);
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", 400);
  simulator::process& source = *world.start_group(1, {.shard_bits = 2}).front();
  release_as(world, [&](int) {
    return world.random.chance(1, 10) ? handler_behavior{fails_after, false} : handler_behavior{};
  });
  source.phase = lifering::member_phase::draining;
  world.gossip_soon();
  world.run_until([&] { return source.shards.held().empty(); }, 30s);
  CHECK(source.keys.statistics().acquired < 2 * world.jobs.size());
}

TEST_CASE("hung `start` or `stop` calls don't keep other jobs running after the lease expires") {
  const handler_kind hanging = GENERATE(handler_kind::start, handler_kind::stop);
  traced_simulator world(1);
  simulator::process& only = *world.start_group(1, {.max_calls = 4}).front();
  const auto outage = [&] {
    world.stores[0].is_down = true;
    world.run_for(4s);
  };
  outage();
  int starts = 0, stops = 0;
  world.job_control = [&](handler_kind kind, const std::string&) {
    const bool hangs =
        kind == hanging && (kind == handler_kind::start ? ++starts > 10 : ++stops < 9);
    return hangs ? handler_behavior{1h} : handler_behavior{};
  };
  world.stores[0].is_down = false;
  world.run_for(2s);
  REQUIRE(only.running_jobs.size() > 10);
  outage();
  CHECK(std::ranges::includes(only.running_handlers, only.running_jobs));
}

TEST_CASE("a hung `stop` handler delays the handoff of its key, but no state is lost") {
  traced_simulator world(1);
  simulator::process& source = *world.start_group(1).front();
  misbehave(world, handler_kind::stop, "job-0", {100s});
  source.phase = lifering::member_phase::draining;
  world.start("taker");
  world.run_for(60s);
  CHECK(source.keys.stuck_keys().contains("job-0"));
  CHECK(source.keys.unreleased_keys() == std::vector<std::string>{"job-0"});
  world.settle();
  CHECK(world.lost() == 0);
}

TEST_CASE("a drain waits for a hung `release`, and serves the other keys of its shard meanwhile") {
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", 24);
  world.start_group(2, {.shard_bits = 1});
  simulator::process& holder = *world.holder_of("job-0");
  misbehave(world, handler_kind::release, "job-0", {100s, GENERATE(true, false)});
  holder.phase = lifering::member_phase::draining;
  world.gossip_soon();
  world.run_for(9s);
  world.application = {};
  CHECK(holder.keys.stuck_keys().contains("job-0"));
  world.start_clients({world.jobs.begin() + 1, world.jobs.end()}, 100ms);
  CHECK(world.run_until([&] { return holder.shards.held().empty(); }, 115s) > 90s);
  CHECK(world.lost() == 0);
  CHECK(world.clients.errors == no_errors);
  CHECK(world.clients.longest_wait < 400ms);
}

TEST_CASE("during a leave, a failed `release` is retried until the deadline") {
  traced_simulator world(1);
  world.start_group(2);
  simulator::process& holder = *world.holder_of("job-0");
  misbehave(world, handler_kind::release, "job-0", {.succeeds = false});
  SECTION("no key is lost if the database recovers just before the deadline") {
    const handler_behavior does = GENERATE(handler_behavior{5ms, false}, handler_behavior{18s});
    release_as(world, [=](int) { return does; });
    world.after(18s, [&] { world.application = {}; });
    CHECK(time_to_leave(world, holder) < 18600ms);
    CHECK(holder.keys.statistics().lost_in_leave == 0);
  }
  SECTION("the key is lost at the deadline if the database stays down") {
    const duration time_limit = GENERATE(2s, 40s);
    const duration took = time_to_leave(world, holder, time_limit);
    CHECK((took >= time_limit && took < time_limit + 600ms));
    CHECK(holder.keys.statistics().lost_in_leave == 1);
  }
}

TEST_CASE("a leave ends at its deadline if nothing can be released") {
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", 4000);
  simulator::process& leaver = *world.start_group(2).front();
  const std::size_t keys = leaver.keys.statistics().active;
  if (GENERATE(true, false)) {
    world.application = [](handler_kind kind, const std::string&) {
      return handler_behavior{.succeeds = kind != handler_kind::release};
    };
  } else {
    world.stores[0].is_down = true;
    world.run_for(5s);
  }
  CHECK(time_to_leave(world, leaver, 10s) < 11s);
  CHECK(leaver.keys.statistics().lost_in_leave == keys);
}

TEST_CASE("an idle key is released, and is not lost while its release fails") {
  traced_simulator world(1);
  world.jobs.clear();
  simulator::process& only = *world.start_group(1, {.idle_timeout = 6s}).front();
  misbehave(world, handler_kind::release, "tenant", {.succeeds = false});
  world.request(only, "tenant");
  world.run_for(6s);
  CHECK(world.calls(handler_kind::release) == 0);
  world.run_for(3s);
  CHECK(world.calls(handler_kind::release) > 0);
  world.run_for(60s);
  world.request(only, "tenant");
  world.run_for(20ms);
  CHECK(world.clients.served == 2);
  world.application = {};
  world.run_for(10s);
  CHECK(only.keys.statistics().acquired == 1);
  CHECK(only.keys.statistics().released == 1);
  CHECK(only.keys.statistics().lost == 0);
}

TEST_CASE(
    "if `release` returns during a store outage, the key is released on success and kept on "
    "failure") {
  traced_simulator world(1);
  world.jobs.clear();
  simulator::process& only = *world.start_group(1, {.idle_timeout = 1s}).front();
  const bool succeeds = GENERATE(true, false);
  misbehave(world, handler_kind::release, "tenant", {19s, succeeds});
  world.request(only, "tenant");
  world.run_until([&] { return world.calls(handler_kind::release) == 1; });
  world.application = {};
  world.stores[0].is_down = true;
  world.run_for(20s);
  CHECK(only.keys.statistics().released == (succeeds ? 1 : 0));
  world.request(only, "tenant");
  world.stores[0].is_down = false;
  world.run_for(900ms);
  CHECK(only.keys.statistics().acquired == (succeeds ? 2 : 1));
  world.run_for(3s);
  CHECK(only.keys.statistics().released == only.keys.statistics().acquired);
  CHECK(only.keys.statistics().lost == 0);
}

TEST_CASE("hung `acquire` calls are limited, don't block `release`, and leave no backlog") {
  traced_simulator world(1);
  simulator::process& only = *world.start_group(1).front();
  world.application = [](handler_kind, const std::string& key) {
    return handler_behavior{key.starts_with("hung") ? duration(300s) : 5ms};
  };
  for (int round = 0; round < 8; ++round) {
    for (const std::string& key : simulator::numbered("hung-" + std::to_string(round) + '-', 400))
      world.request(only, key);
    world.run_for(31s);
  }
  CHECK(only.keys.stuck_keys().size() == 1280);
  CHECK(!only.keys.has_calls());  // Expired requests were removed from the queue.
  CHECK(time_to_leave(world, only) < 1s);
  CHECK(only.keys.statistics().released == world.jobs.size());
}

TEST_CASE("after a failed `acquire`, requests get its error until a retry at most 2 s later") {
  traced_simulator world(1);
  world.jobs.clear();
  const simulator::process& only = *world.start_group(1).front();
  misbehave(world, handler_kind::acquire, "tenant", {.succeeds = false});
  world.start_clients({"tenant"}, 10ms);
  world.run_for(20s);
  CHECK(world.clients.errors.size() > 1500);
  CHECK(world.clients.errors.back() == "the database is down");
  CHECK(world.calls(handler_kind::acquire) <= 16);
  CHECK(world.clients.longest_wait < 10ms);
  CHECK(only.keys.error_message(world.clock_of(only)).ends_with(": the database is down"));
  CHECK(only.keys.error_message(world.clock_of(only) + 10s).empty());
  world.application = {};
  CHECK(world.run_until([&] { return world.clients.served > 0; }) <= 2050ms);
  CHECK(only.keys.error_message(world.clock_of(only)).empty());
}

TEST_CASE("a hung handler is reported as stuck after its deadline, and requests for its key fail") {
  traced_simulator world(1);
  world.start_group(2);
  misbehave(world, handler_kind::acquire, "hung", {.takes = 100s});
  world.request(*world.running().front(), "hung");
  world.run_for(29900ms);
  simulator::process& holder = *world.holder_of("hung");
  CHECK(holder.keys.stuck_keys().empty());
  world.run_for(200ms);
  CHECK(holder.keys.stuck_keys().contains("hung"));
  const auto first = holder.keys.list_keys(3, world.clock_of(holder)).at(0);
  CHECK((first.key == "hung" && first.stage == "acquiring" && first.is_stuck && first.age > 30s));
  world.request(holder, "hung");
  world.run_for(10ms);
  CHECK_THAT(world.clients.errors.back(), Catch::Matchers::ContainsSubstring("\"hung\" is stuck"));

  SECTION("the key is served once the handler returns") {
    world.application = {};
    world.run_for(70s);
    world.request(holder, "hung", [](auto&, const tenure_data_ptr& held, auto end) {
      CHECK(!held->stop().stop_requested());
      end();
    });
    world.run_for(1ms);
    CHECK(world.clients.served == 1);
    CHECK(world.lost() == 0);
  }
  SECTION("a leave doesn't wait for the handler") {
    CHECK(time_to_leave(world, holder) < 1s);
    CHECK(holder.keys.statistics().lost_in_leave == 0);
  }
}

TEST_CASE("a key with a waiting request is acquired before a backlog of background jobs") {
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", 5000);
  world.application = [](handler_kind, const std::string&) { return handler_behavior{1s}; };
  simulator::process& only = world.start("only");
  world.run_for(4500ms);
  world.request(only, "job-4999");
  world.request(only, "tenant");
  world.run_for(2s);
  CHECK(world.clients.served == 2);
  CHECK(only.keys.statistics().acquired < 1000);
}

TEST_CASE("a pin or a claim moves a held key without losing it") {
  traced_simulator world(1);
  const auto group = world.start_group(3);
  for (simulator::process* target : group) {
    target->claims.pins["job-0"] = static_cast<std::uint64_t>(world.now() / 1ms);
    target->claims.segments = {shard_of("job-1", 6)};
    world.gossip_soon();
    world.run_for(500ms);
    CHECK(world.holder_of("job-0") == target);
    CHECK(world.holder_of("job-1") == target);
    target->claims.segments.clear();
  }
  CHECK(world.lost() == 0);
  CHECK(world.take_longest_gap() <= 100ms);
}

TEST_CASE(
    "fencing tokens keep increasing after a shard has exhausted its reserved range of tokens") {
  traced_simulator world(1);
  world.jobs.clear();
  simulator::process& only = *world.start_group(1, {.tenures_per_term = 3}).front();
  std::set<std::uint64_t> terms;
  for (int tenures = 0; tenures < 10; ++tenures) {
    world.request(only, "tenant", [&](auto&, const tenure_data_ptr& held, auto end) {
      terms.insert(held->fencing_token >> key_machine::tenure_bits);
      end();
    });
    world.run_for(100ms);
    world.act(only, [&](time_point now) { only.keys.deactivate("tenant", now); });
  }
  CHECK(world.clients.served == 10);
  CHECK(terms.size() == 4);
}

}  // namespace
}  // namespace lifering_test::holders
