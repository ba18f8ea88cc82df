// Shard ownership under member, gossip and store faults. In every test, the simulator checks that
// no key has two holders.
#include <algorithm>

#include "cluster/lifecycle/health.hpp"
#include "seeds.hpp"
#include "simulator.hpp"
#include "support/assertions/catch.hpp"

namespace lifering_test::holders {
namespace {

using process = simulator::process;

void restart_in_turn(simulator& world, const member_options& options = {}) {
  for (process* old : world.running()) {
    world.leave(*old);
    world.run_until([&] { return !old->is_running; });
    world.start(old->name, options);
    world.settle();
  }
}

/// Random faults of every kind but a loss of acknowledged writes.
void inject_random_faults(simulator& world, int clock_spread_per_mille) {
  const auto any = [&](std::uint64_t bound) { return static_cast<int>(world.random.below(bound)); };
  const auto start = [&] {
    const std::string name = "m" + std::to_string(any(7));
    world.start(name, {.lease = 1s * (1 + any(5)),
                       .clock_per_mille = 1000 + clock_spread_per_mille * any(2),
                       .wall_clock_error = 1min * (any(21) - 10),
                       .idle_timeout = 300ms * any(2),
                       .tenures_per_term = 40,
                       .max_unaffected_listings = any(2) == 0 ? 1U : 64U});
  };
  bool is_database_down = false;
  world.application = [&](handler_kind kind, const std::string&) {
    if (is_database_down && kind == handler_kind::release) return handler_behavior{5ms, false};
    const auto most = world.random.chance(1, 100) ? 12'000'000'000U : 20'000'000U;
    return handler_behavior{duration(world.random.below(most)), !world.random.chance(1, 30)};
  };
  world.job_control = world.application;
  world.start_clients(simulator::numbered("tenant-", 10), 400ms);
  for (int step = 0; step < 50; ++step) {
    while (world.running().size() < 3)
      start();
    const auto all = world.running();
    process& some = *all[world.random.below(all.size())];
    const std::function<void()> faults[] = {
        [&] { start(); },
        [&] { world.kill(some); },
        [&] { world.leave(some); },
        [&] { world.freeze(some, 100ms * any(80)); },
        [&] { some.reaches_store = any(2) == 0; },
        [&] { some.receives_responses = any(2) == 0; },
        [&] { some.receives_lists = any(2) == 0; },
        [&] { is_database_down = any(2) == 0; },
        [&] { some.side = any(2); },
        [&] {
          const std::string tenant = "tenant-" + std::to_string(any(10));
          if (world.now() < some.frozen_until) return;
          world.act(some, [&](time_point now) { some.keys.deactivate(tenant, now); });
        },
        [&] { some.weight = 1 + any(3); },
        [&] { world.pin_some_job(some); },
        [&] { world.stores[0].is_down = any(4) == 0; },
        [&] { world.stores[0].latency = any(3) == 0 ? 1ms * any(4000) : 1ms; },
        [&] { some.store_latency = any(2) == 0 ? 1ms * any(3000) : 0ms; },
        [&] { world.stores[0].lost_percent = any(2) == 0 ? 30 : 0; }};
    faults[world.random.below(std::size(faults))]();
    world.gossip_soon();
    world.run_for(std::array{5ms, 50ms, 500ms, 2000ms, 6000ms}.at(world.random.below(5)));
  }
  world.application = world.job_control = {};
  world.stores[0] = {std::move(world.stores[0].records)};
  start();
  std::map<std::string, process*> latest;
  for (process* each : world.running()) {
    each->reaches_store = each->receives_responses = each->receives_lists = true;
    each->side = 0;
    each->store_latency = {};
    // Gossip lists only the newer of two processes with one name.
    if (process* older = std::exchange(latest[each->name], each)) world.leave(*older);
  }
  world.gossip_soon();
  world.run_for(25s);
  world.run_until([&] { return world.is_converged(); }, 60s);
  for (const process* each : world.running()) {
    CHECK(!each->has_notice(notice::kind::conflict));
    CHECK(!each->has_notice(notice::kind::keys_abandoned));
  }
}

TEST_CASE("no key has two holders under random faults, and the group converges afterwards") {
  with_seeds(10, [](simulator& world) { inject_random_faults(world, 60); });
}

TEST_CASE("no key has two holders in many runs of random faults", "[long]") {
  with_seeds(300, [](simulator& world) {
    world.random = lifering::base::rng(world.random.next());
    inject_random_faults(world, 60);
  });
}

TEST_CASE("the simulator detects two holders if a clock or the store violates its requirements") {
  traced_simulator world(1);
  SECTION("a clock that is too slow") {
    world.start_group(2);
    process& slow = world.start("slow", {.clock_per_mille = 500});
    world.settle();
    slow.reaches_store = false;
    CHECK_THROWS_WITH(world.run_for(20s), Catch::Matchers::ContainsSubstring("two holders"));
  }
  SECTION("a store that loses a revocation") {
    process& frozen = *world.start_group(3).front();
    world.freeze(frozen, 8s);
    const auto backup = world.stores[0].records;
    world.run_for(7990ms);
    world.stores[0].records = backup;
    CHECK_THROWS_WITH(world.run_for(5s),
                      Catch::Matchers::ContainsSubstring("resumed after another holder"));
  }
}

TEST_CASE("a new member acquires no shards for one lease duration") {
  traced_simulator world(1);
  process& first = world.start("first");
  world.run_for(4200ms);
  CHECK(!first.shards.may_take(world.clock_of(first)));
  CHECK(!first.has_notice(notice::kind::lease_acquired));
  world.run_for(200ms);
  CHECK(first.has_notice(notice::kind::lease_acquired));
  CHECK(world.is_converged());
}

TEST_CASE("a rolling restart fails no request, and leaves no key without a holder for long") {
  with_seeds(5, [](simulator& world) {
    world.start_group(5);
    world.start_clients(world.jobs, 20ms);
    restart_in_turn(world);
    CHECK(world.take_longest_gap() <= 100ms);
    CHECK(world.lost() == 0);
    CHECK(world.clients.errors == std::vector<std::string>{});
    CHECK(world.clients.longest_wait < 200ms);
    CHECK(world.clients.most_hops <= 3);
  });
}

TEST_CASE("an upgrade and a downgrade work although the later version adds fields and records") {
  with_seeds(3, [](simulator& world) {
    world.start_group(3);
    world.start_clients(world.jobs, 20ms);
    const lifering::lease_record added{"quota", "v", "format=2 of=a-later-version"};
    world.stores[0].records[added.key] = added;
    restart_in_turn(world, {.is_of_later_version = true});
    CHECK(world.stores[0].records.at(group_record_name).value.find("later_field") !=
          std::string::npos);
    restart_in_turn(world);
    CHECK(world.take_longest_gap() <= 100ms);
    CHECK(world.lost() == 0);
    CHECK(world.clients.errors == std::vector<std::string>{});
    CHECK(world.stores[0].records.at(added.key).value == added.value);
  });
}

TEST_CASE("members may have different lease durations, and each member's own duration is honored") {
  traced_simulator world(1);
  world.start_group(3);
  process& long_lease = world.start("long_lease", {.lease = 12s});
  world.settle();
  world.freeze(long_lease, 7s);
  world.run_for(10s);
  restart_in_turn(world, {.lease = 1s});
  CHECK(world.lost() == 0);
}

TEST_CASE("a new member with a long lease doesn't keep its peers from acquiring shards") {
  traced_simulator world(1);
  process& leaver = *world.start_group(2).front();
  world.start("long_lease", {.lease = 60s});
  world.run_for(1s);
  world.leave(leaver);
  world.run_for(5s);
  CHECK(world.take_longest_gap() <= 100ms);
}

TEST_CASE("after a store outage, a member with a long lease doesn't revoke a peer's short lease") {
  with_seeds(20, [](simulator& world) {
    world.start("long", {.lease = 12s});
    world.start("short");
    world.run_for(20s + duration(world.random.below(4'000'000'000)));
    world.stores[0].is_down = true;
    world.run_for(4500ms + duration(world.random.below(1'000'000'000)));
    world.stores[0].is_down = false;
    world.running().back()->reaches_store = false;
    world.run_for(500ms);
    world.running().back()->reaches_store = true;
    world.run_for(10s);
    CHECK(world.lost() == 0);
  });
}

TEST_CASE("the keys of a failed member move within one and a half leases") {
  with_seeds(20, [](simulator& world) {
    process& victim = *world.start_group(5).at(world.random.below(5));
    world.run_for(duration(world.random.below(4'000'000'000)));
    // Gossip doesn't detect the last of these.
    const std::function<void()> faults[] = {[&] { world.kill(victim); },
                                            [&] { world.freeze(victim, 9s); },
                                            [&] { victim.reaches_store = false; }};
    faults[world.random.below(3)]();
    world.run_for(6s);
    for (const std::string& job : world.jobs) {
      CHECK(world.holder_of(job) != nullptr);
      CHECK(world.holder_of(job) != &victim);
    }
  });
}

TEST_CASE("the last of five members keeps serving, even if gossip is unavailable") {
  with_seeds(5, [](simulator& world) {
    const auto group = world.start_group(5);
    group[4]->side = 1;
    world.gossip_soon();
    world.run_for(3s);
    for (std::size_t i = 0; i < 4; ++i)
      world.kill(*group[i]);
    world.run_for(1s);
    world.settle();
    CHECK(world.take_longest_gap() < 10s);
  });
}

TEST_CASE("an outage of the store loses no key") {
  with_seeds(10, [](simulator& world) {
    world.start_group(5);
    world.stores[0].is_down = true;
    world.run_for(2s + duration(world.random.below(20'000'000'000)));
    CHECK(world.running().front()->shards.is_in_ring());
    world.stores[0].is_down = false;
    CHECK(world.settle() < 1s);
    world.run_for(20s);
    CHECK(world.lost() == 0);
    CHECK(world.pauses() == world.restarts());
  });
}

TEST_CASE(
    "a store outage stops the jobs before the lease expires, and they restart after the outage") {
  traced_simulator world(1);
  world.start_group(3);
  world.stores[0].is_down = true;
  world.run_for(2400ms);
  CHECK(world.pauses() == 0);
  world.run_for(1400ms);
  CHECK(world.pauses() == world.jobs.size());
  world.stores[0].is_down = false;
  CHECK(world.settle() < 1s);
  CHECK(world.restarts() == world.jobs.size());
}

TEST_CASE(
    "while the leases of all members expire, requests wait instead of being forwarded in a loop") {
  with_seeds(10, [](simulator& world) {
    const auto group = world.start_group(3);
    world.start("first-to-lapse", {.lease = 2s});
    world.settle();
    world.stores[0].is_down = true;
    for (int i = 0; i < 50; ++i) {
      world.run_for(100ms);
      for (const std::string& job : world.jobs)
        world.request(*group[world.random.below(3)], job);
    }
    world.stores[0].is_down = false;
    world.run_for(3s);
    CHECK(world.clients.errors == std::vector<std::string>{});
  });
}

TEST_CASE("if only one member can't reach the store, it forwards its requests and loses its keys") {
  traced_simulator world(1);
  process& alone = *world.start_group(3).front();
  alone.reaches_store = false;
  world.run_for(9s);
  for (const std::string& job : world.jobs)
    world.request(alone, job);
  world.run_for(100ms);
  CHECK(world.clients.served == world.jobs.size());
  CHECK(!alone.shards.is_in_ring());  // So pins and `lifering owner` don't report it.
  CHECK(world.lost() == 0);
  alone.reaches_store = true;
  world.run_for(8s);  // Its timeout has grown meanwhile.
  CHECK(world.restarts() == 0);
  CHECK(world.lost() == world.pauses());
  CHECK(alone.has_notice(notice::kind::was_revoked));
  CHECK(alone.shards.statistics().rollbacks == 0);
  world.settle();
}

TEST_CASE(
    "a member that can write to the store but not list it keeps its keys, and acquires no others") {
  with_seeds(10, [](simulator& world) {
    const auto group = world.start_group(5);
    process& cannot_list = *group[0];
    cannot_list.receives_lists = false;
    world.run_for(duration(world.random.below(4'000'000'000)));
    world.kill(*group[1 + world.random.below(4)]);
    world.run_for(30s);
    CHECK(world.take_longest_gap() < 12s);
    for (const std::string& job : world.jobs)
      world.request(cannot_list, job);
    world.run_for(1s);
    CHECK(world.clients.served == world.jobs.size());
    CHECK(cannot_list.shards.is_degraded());
    CHECK(!cannot_list.has_notice(notice::kind::store_recovered));
    cannot_list.receives_lists = true;
    world.settle();
    CHECK(world.lost() == 0);
  });
}

TEST_CASE(
    "a failed member's keys move even if the peer that watches its lease is slow or can't list") {
  with_seeds(12, [](simulator& world) {
    process& oldest = world.start("oldest");
    world.run_for(1s);
    world.start_group(2);
    process& watcher = world.start("watcher");  // The newest session watches the oldest.
    watcher.receives_lists = world.random.chance(1, 2);
    if (watcher.receives_lists) watcher.store_latency = 3s;
    world.run_for(25s + duration(world.random.below(2'000'000'000)));
    const bool crashes = world.random.chance(1, 2);
    if (crashes) world.kill(oldest);
    oldest.reaches_store = false;
    world.run_for(30s);
    CHECK(world.take_longest_gap() < 7s);
  });
}

TEST_CASE(
    "if no member can list the lease store, all members keep their keys, even if a write times "
    "out") {
  const bool loses_a_write = GENERATE(false, true);
  traced_simulator world(1);
  for (process* each : world.start_group(3)) {
    each->receives_lists = false;
    if (loses_a_write) each->writes_without_response = 1;
    if (!loses_a_write) world.act(*each, [each](time_point) { each->shards.notified(); });
  }
  world.start_clients(world.jobs, 100ms);
  world.run_for(60s);
  for (process* each : world.running())
    each->receives_lists = true;
  world.run_for(20s);
  CHECK(world.take_longest_gap() <= 100ms);
  CHECK(world.lost() == 0);
  CHECK(world.clients.errors == std::vector<std::string>{});
}

TEST_CASE(
    "while the group record is locked, no keys move to a new member, which reports the error") {
  traced_simulator world(1);
  world.start_group(3);
  world.stores[0].locked_key = group_record_name;
  const auto released = world.calls(handler_kind::release);
  process& newcomer = world.start("newcomer");
  world.run_for(20s);
  CHECK(world.calls(handler_kind::release) == released);
  CHECK(world.lost() == 0);
  CHECK(!newcomer.has_notice(notice::kind::store_recovered));
  CHECK_THAT(newcomer.shards.error_message(world.clock_of(newcomer)),
             Catch::Matchers::ContainsSubstring("lease store request failed"));
  world.stores[0].locked_key.clear();
  CHECK(world.settle() < 3s);
}

TEST_CASE("if every store call takes 900 ms, leases are kept and the group recovers from a crash") {
  traced_simulator world(1);
  process& victim = *world.start_group(4).front();
  world.stores[0].latency = 900ms;
  world.run_for(10s);
  world.kill(victim);
  world.run_for(1s);
  CHECK(world.settle() < 25s);
  CHECK(world.lost() == 0);
}

TEST_CASE(
    "the lease duration increases while the store is slow, and returns to normal afterwards") {
  with_seeds(3, [](simulator& world) {
    process& victim = *world.start_group(3).front();
    for (const milliseconds latency : {1800ms, 3000ms, 5000ms, 1ms}) {
      world.stores[0].latency = latency;
      world.run_for(60s);
    }
    CHECK(world.lost() == 0);
    CHECK(victim.has_notice(notice::kind::store_is_slow));
    world.kill(victim);
    CHECK(world.settle() < 6s);
  });
}

TEST_CASE("the balancer's moves are postponed while the store is slow") {
  with_seeds(3, [](simulator& world) {
    process& target = *world.start_group(3).front();
    world.stores[0].latency = 1300ms;
    world.run_for(10s);
    const auto held = target.shards.held();
    for (shard_id id = 0; target.claims.segments.empty(); ++id) {
      if (!held.contains(id)) target.claims.segments.push_back(id);
    }
    target.claims.claims_only = true;  // As when it sheds load.
    world.gossip_soon();
    world.run_for(60s);
    CHECK(target.shards.held() == held);
    world.stores[0].latency = 1ms;
    world.run_for(60s);
    CHECK(target.shards.held().contains(target.claims.segments[0]));
  });
}

TEST_CASE("if store calls suddenly take 1.3 s, every key keeps its holder") {
  with_seeds(20, [](simulator& world) {
    world.start_group(3);
    world.run_for(duration(world.random.below(2'000'000'000)));
    world.stores[0].latency = 1300ms;
    world.run_for(30s);
    CHECK(world.take_longest_gap() == 0s);
  });
}

TEST_CASE("if all store calls or only writes suddenly take 3 s, each key is paused at most once") {
  with_seeds(20, [](simulator& world) {
    world.start_group(3);
    world.run_for(duration(world.random.below(2'000'000'000)));
    (world.random.chance(1, 2) ? world.stores[0].latency : world.stores[0].write_latency) = 3s;
    world.stores[0].load = {};
    world.run_for(60s);
    // Rarely, a write without a response takes effect only after we have read the record, and our
    // next write is rejected.
    CHECK(world.take_longest_gap() < (world.stores[0].load.rejections == 0 ? 8s : 12s));
    CHECK(world.lost() == 0);
    CHECK(world.pauses() <= world.jobs.size());
    CHECK(world.restarts() == world.pauses());
  });
}

TEST_CASE("an earlier period of an unresponsive or slow store doesn't delay recovery") {
  traced_simulator world(1);
  const auto group = world.start_group(3);
  process& member = *group.front();
  SECTION("a member crashes just after the outage") {
    for (process* each : group)
      each->reaches_store = false;
    world.run_for(20s);
    for (process* each : group)
      each->reaches_store = true;
    member.store_latency = GENERATE(0s, 5s);  // Of one call, which TCP delivers after the outage.
    const auto requests = member.shards.statistics().requests;
    world.run_until([&] { return member.shards.statistics().requests > requests; });
    member.store_latency = 0s;
    world.settle();
    world.run_for(100ms);
    world.kill(member);
    CHECK(world.settle() < 6s);
  }
  SECTION("a member starts during the outage") {
    process& late = world.start("late");
    late.reaches_store = false;
    world.run_for(20s);
    late.reaches_store = true;
    CHECK(world.settle() < 12s);  // The call in flight may take 7 s to fail.
  }
  SECTION("a member's lease is revoked long after a slow period") {
    for (const milliseconds latency : {1800ms, 3000ms, 1ms}) {
      world.stores[0].latency = latency;
      world.run_for(60s);
    }
    world.start("late");
    world.settle();
    world.freeze(member, 8s);
    world.run_for(8s);
    CHECK(world.settle() < 6s);
  }
}

TEST_CASE(
    "no key has two holders if a member shortens its lease and the store's response is lost") {
  with_seeds(10, [](simulator& world) {
    process& member = *world.start_group(3).front();
    for (process* each : world.running())
      each->reaches_store = false;
    // The next write then requests the longest lease, and the write after it the shortest.
    world.run_for(30s);
    for (process* each : world.running())
      each->reaches_store = true;
    member.writes_until_responses_drop = 2;
    std::vector<milliseconds> stored;  // Each new length of the member's lease in the store.
    for (auto passed = 0ms; passed < 40s; passed += 1ms) {
      world.run_for(1ms);
      for (const auto& [key, record] : world.stores[0].records) {
        const auto session = decode_session(record.value);
        if (!session || session->member != member.name) continue;
        if (stored.empty() || stored.back() != session->lease) stored.push_back(session->lease);
      }
    }
    CHECK_FALSE(member.receives_responses);
    const auto longest = std::ranges::max_element(stored);
    REQUIRE(stored.end() - longest >= 2);
    CHECK(*longest == 5 * member.options.lease);
    CHECK(longest[1] == member.options.lease);
  });
}

TEST_CASE("a new member acquires no keys if the store is much slower for it than for its peers") {
  traced_simulator world(1);
  world.start_group(2);
  process& slow = world.start("slow");
  slow.store_latency = 3s;
  world.run_for(60s);
  CHECK(slow.keys.statistics().acquired == 0);
  CHECK_THAT(slow.shards.error_message(world.clock_of(slow)),
             Catch::Matchers::ContainsSubstring("latency is much higher"));
  slow.store_latency = {};
  world.settle();
}

TEST_CASE(
    "after a wipe or restore of the store, members wait for a peer's extended lease to expire") {
  with_seeds(6, [](simulator& world) {
    process& slow = *world.start_group(3).at(world.random.below(3));
    const auto backup =
        world.random.chance(1, 2) ? simulator::store().records : world.stores[0].records;
    slow.store_latency = 1800ms;
    world.run_for(30s);
    slow.reaches_store = false;
    world.stores[0].records = backup;
    world.run_for(30s);
  });
}

TEST_CASE("a new member that uses a copy of the store acquires nothing, and reports the reason") {
  traced_simulator world(1);
  world.start_group(2);
  world.stores[1].records = world.stores[0].records;
  process& misconfigured = world.start("odd", {.store = 1});
  world.run_for(30s);
  CHECK(misconfigured.keys.statistics().acquired == 0);
  CHECK_THAT(misconfigured.shards.error_message(world.clock_of(misconfigured)),
             Catch::Matchers::ContainsSubstring("different copies"));
}

TEST_CASE(
    "if a standby is promoted beside its primary, keys have two holders for less than three "
    "leases") {
  with_seeds(12, [](simulator& world) {
    const auto group = world.start_group(3);
    world.run_for(duration(world.random.below(2'000'000'000)));
    world.stores[1].records = world.stores[0].records;
    group.at(world.random.below(3))->store = 1;
    world.tolerates_two_holders_until = duration::max();
    duration overlap{};
    for (int step = 0; step < 600; ++step) {
      world.run_for(100ms);
      std::size_t held = 0;
      for (const process* each : group)
        held += each->shards.held().size();
      if (held > 64) overlap += 100ms;
      if (step > 300) REQUIRE(held == 64);
    }
    CHECK(overlap < 11s);
    CHECK(std::ranges::any_of(
        group, [](const process* each) { return each->has_notice(notice::kind::conflict); }));
  });
}

TEST_CASE(
    "a member that detects a copy of the store stops serving, even if `release` fails or hangs") {
  const handler_behavior release = GENERATE(handler_behavior{5ms, false},  // It is fenced off.
                                            handler_behavior{1h}, handler_behavior{1s});
  CAPTURE(release.takes.count());
  traced_simulator world(1);
  world.jobs = simulator::numbered("job-", 200);
  world.start_group(1);
  process& misconfigured = world.start("odd");
  world.settle();
  const std::string key = *std::ranges::find_if(
      world.jobs, [&](const std::string& job) { return world.holder_of(job) == &misconfigured; });
  tenure_data_ptr stream;
  world.request(misconfigured, key,
                [&](auto&, const tenure_data_ptr& held, auto) { stream = held; });
  world.application = [&](handler_kind kind, const std::string&) {
    return kind == handler_kind::release ? release : handler_behavior{};
  };
  world.stores[1].records = world.stores[0].records;
  misconfigured.store = 1;
  world.tolerates_two_holders_until = duration::max();
  world.run_until([&] { return misconfigured.has_notice(notice::kind::conflict); });
  CHECK_FALSE(stream->are_guards_valid);
  for (const std::string& job : world.jobs)
    REQUIRE_FALSE(
        misconfigured.keys.try_enter(job, [&] { return world.clock_of(misconfigured); }).tenure);
  const bool can_release = release.takes == 1s;
  CHECK(world.run_until([&] { return misconfigured.shards.held().empty(); }) <
        (can_release ? 2s : 4600ms));
  CHECK((misconfigured.keys.statistics().lost == 0) == can_release);
}

TEST_CASE("stale gossip about dead holders is not mistaken for a copy of the store") {
  traced_simulator world(1);
  const auto lost_region = world.start_group(6);
  process& survivor = world.start("survivor");
  world.settle();
  for (process* each : lost_region) {
    each->appears_alive = true;
    world.kill(*each);
  }
  CHECK(world.settle() < 8s);
  world.run_for(5min);
  CHECK(world.is_converged());
  CHECK_FALSE(survivor.has_notice(notice::kind::conflict));
}

TEST_CASE(
    "if an unexpired lease is deleted, a peer doesn't conclude that its holder uses another "
    "store") {
  with_seeds(6, [](simulator& world) {
    process& oldest = *world.start_group(1).front();
    process& younger = world.start("younger");
    world.settle();
    world.run_for(duration(world.random.below(2'000'000'000)));
    world.tolerates_two_holders_until = duration::max();
    oldest.reaches_store = false;
    world.stores[0].records.erase(oldest.shards.sessions().all().begin()->first);
    world.run_for(30s);
    CHECK_FALSE(younger.has_notice(notice::kind::conflict));
  });
}

TEST_CASE("a copy of the store is detected even if the oldest holder doesn't respond to queries") {
  traced_simulator world(1);
  process& oldest = *world.start_group(1).front();
  world.start("second");
  world.settle();
  process& misconfigured = world.start("odd");
  world.settle();
  oldest.receives_notifications = false;
  world.stores[1].records = world.stores[0].records;
  misconfigured.store = 1;
  world.tolerates_two_holders_until = duration::max();
  CHECK(world.run_until([&] { return misconfigured.has_notice(notice::kind::conflict); }) < 16s);
}

TEST_CASE(
    "if a younger member switches to a copy of the lease store, only that member reports a "
    "conflict") {
  traced_simulator world(1);
  std::vector<process*> by_age;
  for (const std::string& name : simulator::numbered("m", 4)) {
    by_age.push_back(&world.start(name));
    world.settle();
  }
  world.stores[1].records = world.stores[0].records;
  by_age[1]->store = 1;
  world.tolerates_two_holders_until = duration::max();
  world.run_for(30s);
  for (const process* each : by_age)
    CHECK(each->has_notice(notice::kind::conflict) == (each == by_age[1]));
}

TEST_CASE("a partitioned member serves requests for as long as it can't hand off its keys") {
  traced_simulator world(1);
  world.start_group(3);
  process& partitioned = *world.holder_of("job-0");
  world.application = [](handler_kind kind, const std::string&) {
    return handler_behavior{.succeeds = kind != handler_kind::release};
  };
  partitioned.side = 1;
  world.gossip_soon();
  world.run_for(60s);
  CHECK(partitioned.shards.is_partitioned(world.clock_of(partitioned)));
  CHECK(!partitioned.shards.should_be_avoided(world.clock_of(partitioned)));
  world.request(partitioned, "job-0");
  world.run_for(100ms);
  CHECK(world.clients.served == 1);
  world.application = {};
  world.run_for(21s);
  CHECK(partitioned.shards.should_be_avoided(world.clock_of(partitioned)));
  CHECK(world.lost() == 0);
}

TEST_CASE("a minority partition hands off its keys after 15 s, if another partition is larger") {
  traced_simulator world(1);
  auto group = world.start_group(5);
  const auto split = [&](const std::vector<int>& sides) {
    for (std::size_t i = 0; i < group.size(); ++i)
      group[i]->side = sides.at(i);
    world.gossip_soon();
    const auto before = world.calls(handler_kind::release);
    world.run_for(14900ms);
    CHECK(world.calls(handler_kind::release) == before);
    world.run_for(6s);
    std::string holders;
    for (const process* each : group)
      holders += each->shards.held().empty() ? '-' : 'x';
    return holders;
  };
  SECTION("two members hand off their keys to three") {
    CHECK(split({0, 0, 1, 1, 1}) == "--xxx");
  }
  SECTION("of two equal halves, exactly one keeps its keys") {
    world.leave(*group[4]);
    world.run_for(5s);
    group.pop_back();
    const std::string holders = split({0, 0, 1, 1});
    CHECK((holders == "xx--" || holders == "--xx"));  // They have started in the same millisecond.
  }
  SECTION("without a majority, only the smallest partition hands off its keys") {
    CHECK(split({0, 1, 1, 2, 2}) == "-xxxx");
  }
  SECTION("if every member is isolated, no keys move") {
    const auto before = world.calls(handler_kind::release);
    CHECK(split({0, 1, 2, 3, 4}) == "xxxxx");
    CHECK(world.calls(handler_kind::release) == before);
  }
  CHECK(world.is_converged());
  for (process* each : group)
    each->side = 0;
  world.gossip_soon();
  world.run_for(2s);
  CHECK(std::ranges::none_of(group, [](process* each) { return each->shards.held().empty(); }));
  CHECK(world.lost() == 0);
}

TEST_CASE(
    "a member doesn't consider itself partitioned while its crashed peer's long lease is still "
    "valid") {
  with_seeds(4, [](simulator& world) {
    process& older = world.start("older", {.lease = 60s});
    world.run_for(1s);
    process& survivor = world.start("survivor", {.lease = 60s});
    world.run_for(80s + duration(world.random.below(20'000'000'000)));
    world.kill(older);
    for (int second = 0; second < 60; ++second) {
      world.run_for(1s);
      REQUIRE(!survivor.shards.is_partitioned(world.clock_of(survivor)));
    }
  });
}

TEST_CASE(
    "new members that are partitioned from the group acquire nothing, and the group reports that") {
  const auto [old_size, new_size] =
      GENERATE(table<int, int>({{2, 1}, {1, 1}, {2, 2}, {3, 4}, {1, 5}}));
  traced_simulator world(1);
  process& old = *world.start_group(old_size).front();
  std::vector<process*> newcomers;
  for (const std::string& name : simulator::numbered("new", new_size)) {
    newcomers.push_back(&world.start(name));
    newcomers.back()->side = 1;
  }
  world.run_for(60s);
  for (const process* each : newcomers) {
    CHECK(each->keys.statistics().acquired == 0);
    CHECK(each->shards.is_partitioned(world.clock_of(*each)));
  }
  CHECK(old.shards.is_degraded());
  CHECK_THAT(old.shards.error_message(world.clock_of(old)),
             Catch::Matchers::ContainsSubstring("\" has a lease in the store"));

  for (process* each : world.running()) {
    if (each->side == 0) world.kill(*each);
  }
  CHECK(world.settle() < 8s);
}

TEST_CASE("partitioned new members acquire nothing after a late renewal or a store outage") {
  with_seeds(12, [](simulator& world) {
    const auto old = world.start_group(2);
    for (const std::string& name : simulator::numbered("new", 3))
      world.start(name).side = 1;
    world.run_for(10s + duration(world.random.below(2'000'000'000)));
    const bool is_outage = world.random.chance(1, 2);
    for (process* each : is_outage ? world.running() : old)
      each->reaches_store = false;
    world.run_for(is_outage ? 20s + duration(world.random.below(8'000'000'000)) : 1500ms);
    for (process* each : world.running())
      each->reaches_store = true;
    world.run_for(40s);
    CHECK(old[0]->shards.held().size() + old[1]->shards.held().size() == 64);
    CHECK(world.lost() == 0);
  });
}

TEST_CASE(
    "a member in a crash loop gets no keys until it stays up for longer than it did between "
    "crashes") {
  const milliseconds up = GENERATE(1s, 6s, 40s);
  const milliseconds down = GENERATE(100ms, 20s);
  CAPTURE(up.count(), down.count());
  traced_simulator world(1);
  process* looping = world.start_group(4).front();
  for (int life = 0; life < 8; ++life) {
    world.kill(*looping);
    world.run_for(down);
    if (life == 3) world.take_longest_gap();
    looping = &world.start("m0");
    world.run_for(up);
    if (life >= 1) CHECK(looping->keys.statistics().acquired == 0);
    if (life >= 1) CHECK(!looping->shards.is_in_ring());
  }
  CHECK(world.take_longest_gap() <= (up + down < 2s ? 2s : 0s));
  world.run_until([&] { return !looping->shards.held().empty(); }, up + 7s);
}

TEST_CASE("if most members are in a crash loop, all of them still hold keys and stay in the ring") {
  const std::string spared = GENERATE("m0", "none");
  traced_simulator world(1);
  world.start_group(3);
  for (int life = 0; life < 3; ++life) {
    for (process* each : world.running()) {
      if (each->name == spared) continue;
      world.kill(*each);
      world.start(each->name);
    }
    world.run_for(15s);
    for (const process* each : world.running()) {
      CHECK(!each->shards.held().empty());
      CHECK(each->shards.is_in_ring());
      CHECK(each->shards.error_message(world.clock_of(*each)) == "");
    }
  }
}

TEST_CASE(
    "a member with a different store or shard_bits acquires nothing, and reports the reason") {
  traced_simulator world(1);
  const bool has_other_store = GENERATE(true, false);
  const member_options other = has_other_store ? member_options{.wall_clock_error = -1h, .store = 1}
                                               : member_options{.shard_bits = 7};
  const auto group = world.start_group(2);
  process& misconfigured = world.start("odd", other);
  world.run_for(30s);
  CHECK(misconfigured.keys.statistics().acquired == 0);
  CHECK(!misconfigured.shards.may_take(world.clock_of(misconfigured)));
  CHECK_THAT(misconfigured.shards.error_message(world.clock_of(misconfigured)),
             Catch::Matchers::ContainsSubstring(has_other_store ? "a different lease store"
                                                                : "segment_bits is 7"));
  CHECK(world.take_longest_gap() == 0s);
  world.request(misconfigured, "job-0");
  world.run_for(10ms);
  CHECK(world.clients.served == 1);

  for (process* each : group)
    world.leave(*each);
  world.settle();
}

TEST_CASE("a wipe or a rollback of the store is reported, and the group recovers") {
  with_seeds(12, [](simulator& world) {
    const auto group = world.start_group(4);
    const auto backup =
        world.random.chance(1, 3) ? simulator::store().records : world.stores[0].records;
    if (world.random.chance(1, 2)) world.start("late");
    if (world.random.chance(1, 2)) world.leave(*group[1]);
    world.run_for(2s + duration(world.random.below(8'000'000'000)));
    world.stores[0].records = backup;
    world.run_for(2s);
    CHECK(group[0]->has_notice(notice::kind::store_lost_writes));
    world.run_for(15s);
    CHECK(world.is_converged());
    CHECK(group[0]->shards.statistics().rollbacks == 1);
  });
}

TEST_CASE("a lease that is erased before it expires is reported as a lost write") {
  traced_simulator world(1);
  process& alone = *world.start_group(1).front();
  std::erase_if(world.stores[0].records, [](const auto& each) { return each.first != "head"; });
  world.run_for(2s);
  const auto found =
      std::ranges::find(alone.notices, notice::kind::store_lost_writes, &notice::type);
  REQUIRE(found != alone.notices.end());
  CHECK(found->text.find("lease was deleted before it expired") != std::string::npos);
  CHECK(!alone.has_notice(notice::kind::was_revoked));
}

TEST_CASE("the end of an outage is reported once, and only after a renewal has succeeded") {
  traced_simulator world(1);
  process& alone = *world.start_group(1).front();
  world.stores[0].is_down = true;
  world.run_for(6s);
  world.stores[0].is_down = false;
  world.stores[0].rejects_writes = true;
  world.run_for(10s);
  CHECK(!alone.has_notice(notice::kind::store_recovered));
  world.stores[0].rejects_writes = false;
  world.run_for(10s);
  CHECK(std::ranges::count(alone.notices, notice::kind::store_recovered, &notice::type) == 1);
}

TEST_CASE(
    "while the members detect a wipe of the store one by one, requests wait and then succeed") {
  with_seeds(10, [](simulator& world) {
    const auto group = world.start_group(4);
    world.run_for(duration(world.random.below(2'000'000'000)));
    world.stores[0].records.clear();
    world.tolerates_two_holders_until = world.now() + 2s;
    for (int i = 0; i < 100; ++i) {
      world.run_for(30ms);
      for (process* each : group)
        world.request(*each, world.jobs[world.random.below(world.jobs.size())]);
    }
    world.run_for(10s);
    CHECK(world.clients.most_hops <= 3);
    CHECK(world.clients.errors == std::vector<std::string>{});
    CHECK(world.clients.served == 400);
  });
}

TEST_CASE(
    "a member that leaves just after a lease store rollback can still forward requests to a peer") {
  traced_simulator world(1);
  process& leaver = *world.start_group(3).front();
  const auto backup = world.stores[0].records;
  world.run_for(2s);
  world.stores[0].records = backup;
  world.run_until([&] { return leaver.has_notice(notice::kind::store_lost_writes); });
  world.leave(leaver);
  world.run_until([&] { return leaver.shards.has_left(); });
  CHECK(leaver.shards.route_of(0, false).to != nullptr);
}

TEST_CASE("after a wipe, all keys get a holder even if the oldest member can't reach the store") {
  traced_simulator world(1);
  process& oldest = *world.start_group(3).front();
  oldest.reaches_store = false;
  world.stores[0].records.clear();
  world.run_for(10s);
  for (const std::string& job : world.jobs)
    CHECK(world.holder_of(job) != nullptr);
}

TEST_CASE(
    "a lease record that can't be parsed is reported, and blocks handoffs until it is revoked") {
  traced_simulator world(1);
  process& leaver = *world.start_group(2).front();
  world.stores[0].records["s1"] = {"s1", "v", "format=2 member=future"};
  world.leave(leaver);
  world.run_for(60s);
  process& other = *world.running().at(0);
  CHECK(!world.is_converged());
  CHECK_THAT(other.shards.error_message(world.clock_of(other)),
             Catch::Matchers::ContainsSubstring("cannot parse record"));
  CHECK(other.shards.is_degraded());
  CHECK(world.settle() < 6s);
  CHECK(!other.shards.is_degraded());
}

TEST_CASE(
    "if the group's shared record can't be parsed, it isn't overwritten and a new member gets no "
    "keys") {
  traced_simulator world(1);
  process& member = *world.start_group(2).front();
  auto& records = world.stores[0].records;
  records[group_record_name] = {group_record_name, "v", "format=2"};
  process& rolled_back = world.start("rolled_back");
  world.run_for(30s);
  CHECK(records.at(group_record_name).value == "format=2");
  CHECK(rolled_back.keys.statistics().acquired == 0);
  CHECK(world.take_longest_gap() == 0s);
  CHECK_THAT(member.shards.error_message(world.clock_of(member)),
             Catch::Matchers::ContainsSubstring("cannot parse record"));
  records.erase(group_record_name);
  world.settle();  // The simulator checks that the fencing tokens still increase.
}

/// The most requests that one member makes in one lease, while nothing changes.
double requests_while_idle(int members) {
  traced_simulator world(1);
  const auto group = world.start_group(members, {.shard_bits = 10});
  std::vector<std::uint64_t> before;
  for (const process* each : group)
    before.push_back(each->shards.statistics().requests);
  world.run_for(40s);
  std::uint64_t most = 0;
  for (std::size_t i = 0; i < group.size(); ++i)
    most = std::max(most, group[i]->shards.statistics().requests - before[i]);
  return static_cast<double>(most) / 10;
}

TEST_CASE("an idle member makes six store requests per lease duration") {
  CHECK(requests_while_idle(1) <= 6.2);
  CHECK(requests_while_idle(20) <= 6.2);
}

lifering::lease_record& record_of(simulator& world, const process& member) {
  for (auto& [key, record] : world.stores[0].records) {
    if (record.value.find(" member=" + member.name + ' ') != std::string::npos) return record;
  }
  throw std::logic_error(member.name + " has no record");
}

bool abbreviates(simulator& world, const process& member) {
  return decode_session(record_of(world, member).value).value().requested_hash.has_value();
}

std::vector<process*> start_idle_group(simulator& world, int size,
                                       const member_options& options = {}) {
  const auto group = world.start_group(size, options);
  for (const process* each : group)
    world.run_until([&] { return abbreviates(world, *each); }, 6s);
  return group;
}

TEST_CASE("an idle member's record is small with the default number of shards") {
  traced_simulator world(1);
  const auto group =
      start_idle_group(world, 3, {.shard_bits = lifering::placement_options{}.segment_bits});
  for (int second = 0; second < 10; ++second) {
    world.run_for(1s);
    CHECK(record_of(world, *group[0]).value.size() < 160);
  }
  world.leave(*group[2]);
  world.run_for(1s);
  CHECK(record_of(world, *group[0]).value.size() > 2000);
  CHECK(world.take_longest_gap() < 100ms);
}

/// Puts a hash that no member recognizes into the member's abbreviated record.
void garble_hash(simulator& world, const process& member) {
  lifering::lease_record& record = record_of(world, member);
  record.value.back() = record.value.back() == '0' ? '1' : '0';
  record.version += " garbled";
}

TEST_CASE("a member acquires no shard while it doesn't recognize the hash in a peer's record") {
  with_seeds(3, [](simulator& world) {
    const auto group = start_idle_group(world, 2);
    process &reader = *group[0], &holder = *group[1];
    const shard_set before = reader.shards.held();
    world.freeze(holder, 2s);
    world.run_for(10ms);
    garble_hash(world, holder);
    reader.weight = 4;
    world.gossip_soon();
    world.run_for(1900ms);
    CHECK(reader.shards.sessions().assigned_to_us() != before);
    CHECK(reader.shards.held() == before);
    CHECK(world.settle() < 2s);
    CHECK(world.lost() == 0);
  });
}

TEST_CASE(
    "a member drops its shards if its record is rolled back to a hash that it doesn't recognize") {
  const bool is_recognized = GENERATE(true, false);
  traced_simulator world(1);
  process& member = *start_idle_group(world, 2).front();
  const lifering::lease_record backup = record_of(world, member);
  world.run_for(2s);
  record_of(world, member) = backup;
  if (!is_recognized) garble_hash(world, member);
  world.run_until([&] { return member.has_notice(notice::kind::store_lost_writes); });
  CHECK(member.shards.held().empty() == !is_recognized);
  world.settle();
}

TEST_CASE("a member writes its shards in full while a new member might not recognize their hash") {
  traced_simulator world(1);
  const auto group = start_idle_group(world, 2);
  SECTION("it can't release the shards that the ring has reassigned") {
    world.jobs = simulator::numbered("job-", 600);  // Every shard has a key.
    world.act(*group[0], [&](time_point now) {
      for (const std::string& job : world.jobs)
        group[0]->keys.keep_active(job, now);
    });
    world.application = [](handler_kind kind, const std::string&) {
      return handler_behavior{5ms, kind != handler_kind::release};
    };
  }
  SECTION("it can't list the store") {
    group[0]->receives_lists = false;
  }
  group[1]->weight = 4;
  world.gossip_soon();
  world.run_for(40s);
  CHECK(!abbreviates(world, *group[0]));
}

TEST_CASE("if the lease store is the database that health checks test, every job resumes") {
  using lifering::member_phase;
  using namespace lifering::cluster_detail;
  const std::size_t unhealthy = GENERATE(1U, 2U, 3U, 5U);
  simulator world(GENERATE(1U, 2U, 3U));
  const std::vector<process*> all = world.start_group(5);
  std::vector<health_rule> rules(all.size(), health_rule({}));
  const auto score_of = [&](std::size_t i) {
    lifering::swim::record_fields peer;
    peer.phase = all[i]->phase;
    peer.has_fault = rules[i].is_unhealthy();
    return health_score(*make_record(peer));
  };
  std::size_t moves = 0;
  const std::function<void(std::size_t)> check_health = [&](std::size_t i) {
    const lifering::base::time_point now(world.now());
    int score = 0;
    for (std::size_t peer = 0; peer < all.size(); ++peer)
      score += peer == i ? 0 : score_of(peer);
    rules[i].report(all[i]->reaches_store, now);
    rules[i].set_spare(score >= 1, now);
    rules[i].advance(now);
    const auto phase = rules[i].drains() ? member_phase::draining : member_phase::serving;
    moves += std::exchange(all[i]->phase, phase) != phase;
    world.gossip_soon();
    world.after(100ms, [&, i] { check_health((i + 1) % all.size()); });
  };
  check_health(0);
  for (std::size_t i = 0; i < unhealthy; ++i)
    all[i]->reaches_store = false;
  world.run_for(40s);
  for (const std::string& job : world.jobs)
    CHECK((world.holder_of(job) != nullptr) == (unhealthy < all.size()));
  for (process* each : all)
    each->reaches_store = true;
  world.run_for(15s);
  world.settle();
  CHECK(moves == (unhealthy <= 2 ? 2 * unhealthy : 0));
}

}  // namespace
}  // namespace lifering_test::holders
