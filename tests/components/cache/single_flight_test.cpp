// The cache's rules for loads, in the simulator.
#include "cache/shards/forwarder.hpp"
#include "cache/shards/sweep.hpp"
#include "simulated_cache.hpp"
#include "support/assertions/catch.hpp"

namespace lifering_test::single_flight_test {
namespace {

using namespace std::chrono_literals;
using loader_fault = simulated_cache::loader_fault;

detail::node_settings with_replicas(std::uint64_t replicas) {
  return simulated(replicas, /*partition_timeout=*/1min);
}

/// Gets the key on each of three hosts, and returns what they have after that time.
std::string get_on_three_hosts(simulated_cache& cache, detail::duration time) {
  const std::array calls{cache.get(0, "key"), cache.get(1, "key"), cache.get(2, "key")};
  cache.world.run_for(time);
  std::string text;
  for (const auto& each : calls)
    text += !each->got ? "waits " : *each->got ? each->got->or_throw().substr(0, 2) : "fails ";
  return text;
}

std::vector<std::string> numbered_keys(int count) {
  std::vector<std::string> keys;
  for (int i = 0; i < count; ++i)
    keys.push_back(std::to_string(i));
  return keys;
}

std::string key_of(shard_simulator& world, std::size_t owner, std::string key = "k") {
  while (world.owner_of(key) != owner)
    key += 'k';
  return key;
}

bool all_have_values(const simulated_cache& cache) {
  return std::ranges::all_of(cache.calls, [](auto& each) { return each->got && *each->got; });
}

/// Rows change and are read through all hosts, while one host at a time has a fault, and the
/// database is slow or down. Half of the runs refresh values and serve stale ones.
void changes_and_faults(std::uint64_t seed) {
  const auto extra = seed % 2 == 0 ? 0ms : 600ms;
  simulated_cache cache(seed, with_replicas(1 + seed / 2 % 2), 4,
                        {.expiry = 800ms,
                         .refresh_ahead = extra,
                         .stale_if_error = 4 * extra,
                         .near_time = 20ms,
                         .load_timeout = 1s});
  shard_simulator& world = cache.world;
  const auto work_for = [&](std::uint64_t steps) {
    for (; steps > 0; --steps) {
      const auto& host = world.hosts[world.random.below(4)];
      const std::string key = "k" + std::to_string(world.random.below(4));
      const auto action = host.node && !host.frozen ? world.random.below(24) : 24;
      if (action == 0) cache.change(host.index, key);
      if (action == 1) cache.change_all(host.index, detail::shard_of(key, world.settings), "k");
      if (action == 2) cache.get_many(host.index, {"k0", "k1", "k2", "k3"});
      if (action > 2 && action < 24) cache.get(host.index, key, action < 8 ? 200ms : 1s);
      world.run_for(5ms);
    }
  };
  for (int turn = 0; turn < 5; ++turn) {
    cache.load_time = std::chrono::milliseconds(world.random.below(1 + world.random.below(1500)));
    cache.database_is_down = world.random.chance(1, 4);
    cache.value_size = world.random.chance(1, 2) ? 10 : 2000;
    cache.expiry = world.random.chance(1, 5) ? std::optional(0ms) : std::nullopt;
    const std::size_t victim = world.random.below(4);
    const auto fault = world.random.below(7);
    if (fault == 0) cache.crash(victim);
    if (fault == 1) world.hosts[victim].frozen = true;
    if (fault == 2) world.partition(1U << victim);
    if (fault == 3) world.hosts[victim].loses_large_packets = true;
    if (fault == 4) cache.loader_faults[victim] = loader_fault::fails;
    if (fault == 5) cache.loader_faults[victim] = loader_fault::hangs;
    work_for(world.random.below(300));
    world.heal();
    cache.loader_faults = {};
    if (fault == 0) world.start(victim);
    work_for(100);
    world.run_until_balanced();
  }
  cache.verify();

  // No key stays blocked.
  cache.load_time = 0ms;
  cache.database_is_down = false;
  world.run_for(1600ms);
  for (std::size_t i = 0; i < 4; ++i) {
    const auto last = cache.get(i, "k" + std::to_string(i));
    world.run_for(200ms);
    if (!last->got || !*last->got)
      throw std::logic_error("failed to load a key at the end of the run");
  }
}

enum class member_fault : std::uint8_t {
  loader_fails,
  loader_hangs,
  loader_is_slow,
  loader_flaps,
  thread_is_starved,
  link_flaps,
  // These faults are continuous and detectable, so only the first gets may wait.
  large_packets_are_lost,
  port_is_closed,
  sends_nothing,
  receives_nothing,
  count
};

/// Call it for each step of 10 ms.
void apply_fault(simulated_cache& cache, std::size_t index, member_fault kind, std::uint64_t step) {
  shard_simulator::host& unhealthy = cache.world.hosts[index];
  loader_fault& loader = cache.loader_faults[index];
  const bool is_down = step / 40 % 2 == 0;
  if (kind == member_fault::loader_fails) loader = loader_fault::fails;
  if (kind == member_fault::loader_hangs) loader = loader_fault::hangs;
  if (kind == member_fault::loader_is_slow) loader = loader_fault::is_slow;
  if (kind == member_fault::loader_flaps)
    loader = is_down ? loader_fault::hangs : loader_fault::none;
  if (kind == member_fault::thread_is_starved) unhealthy.frozen = step % 16 != 0;
  if (kind == member_fault::large_packets_are_lost) unhealthy.loses_large_packets = true;
  if (kind == member_fault::port_is_closed) unhealthy.firewalled = true;
  for (shard_simulator::host& other : cache.world.hosts) {
    if (other.index == index) continue;
    if (kind == member_fault::link_flaps)
      unhealthy.cut_towards[other.index] = other.cut_towards[index] = is_down;
    if (kind == member_fault::sends_nothing) unhealthy.cut_towards[other.index] = true;
    if (kind == member_fault::receives_nothing) other.cut_towards[index] = true;
  }
}

/// Hosts 1 to 3 read, remove and clear popular keys that keep expiring. After a second, host 4 may
/// leave or crash, or host 5 may join. Either host 0 is unhealthy throughout, or the joining or
/// leaving host becomes unhealthy, or two hosts are unhealthy.
void unhealthy_members(std::uint64_t seed) {
  constexpr auto fault_count = static_cast<std::uint64_t>(member_fault::count);
  enum : std::uint64_t {
    nothing,
    leaves,
    crashes,
    joins,
    unhealthy_leaves,
    unhealthy_joins,
    two_unhealthy,
    events
  };
  const auto event = seed % events;
  const auto extra = seed / 3 % 2 == 0 ? 0ms : 300ms;
  auto node = with_replicas(1 + seed / 11 % 2);
  node.shard_bits = 5;
  simulated_cache cache(
      seed, node, 5,
      {.expiry = 800ms, .refresh_ahead = extra, .stale_if_error = extra, .load_timeout = 3s});
  shard_simulator& world = cache.world;
  cache.value_size = 2000;

  std::map<std::size_t, member_fault> unhealthy;
  unhealthy[event == unhealthy_leaves  ? 4
            : event == unhealthy_joins ? 5
                                       : 0] = static_cast<member_fault>(seed % fault_count);
  if (event == two_unhealthy)
    unhealthy[4] = static_cast<member_fault>(world.random.below(fault_count));
  const std::uint64_t onset = 100 + world.random.below(20);

  std::vector<std::shared_ptr<simulated_cache::call>> healthy;
  for (std::uint64_t step = 0; step < 600; ++step) {
    const std::string key = std::to_string(world.random.below(12));
    if (step == 100 && (event == leaves || event == unhealthy_leaves))
      world.hosts[4].leaving = true;
    if (step == 100 && (event == joins || event == unhealthy_joins)) world.start(5);
    if (step == 100 && event == crashes) cache.crash(4);
    for (const auto& [index, kind] : unhealthy) {
      const shard_simulator::host& host = world.hosts[index];
      if (index == 0 || step >= onset) apply_fault(cache, index, kind, step);
      if (host.node && !host.frozen && !host.leaving) cache.get(index, key);
    }
    const std::size_t index = 1 + world.random.below(3);
    const auto timeout = step % 2 == 0 ? 300ms : 3s;
    const auto before = std::ssize(cache.calls);
    const auto action = world.random.below(20);
    if (action == 0) cache.change(index, key);
    if (action == 1) cache.change_all(index, detail::shard_of(key, world.settings), "");
    if (action == 2) cache.get_many(index, numbered_keys(12), timeout);
    if (action > 2) cache.get(index, key, timeout);
    healthy.insert(healthy.end(), cache.calls.begin() + before, cache.calls.end());
    world.run_for(10ms);
  }
  const bool is_evident = std::ranges::all_of(unhealthy, [](const auto& each) {
    return each.second >= member_fault::large_packets_are_lost;
  });
  const detail::instant known_since = world.now - 1500ms;
  world.run_for(3s);
  cache.verify();
  for (const auto& each : healthy) {
    if (!each->got.value())
      throw std::logic_error("a get failed on a healthy member: " + each->got->message());
    if (is_evident && each->began >= known_since && each->took > 500ms)
      throw std::logic_error("gets still wait for a member that is known to be unhealthy");
  }
}

TEST_CASE("no get fails on a healthy member, whatever faults other members have") {
  sweep(0, 5, {unhealthy_members});
}

TEST_CASE("no get fails on a healthy member, with more seeds", "[long]") {
  sweep(5, 205, {unhealthy_members});
}

TEST_CASE("callers that wait for another member's hung load don't exhaust max_requests") {
  auto node = with_replicas(1);
  node.max_requests = 200;
  simulated_cache cache(1, node, 2, {});
  cache.loader_faults[0] = loader_fault::hangs;
  cache.get(0, "key");
  cache.world.run_for(100ms);
  for (int step = 0; step < 400; ++step) {
    cache.get(1, "key");
    cache.world.run_for(5ms);
    if (step == 100) CHECK(cache.loads == 1);
    REQUIRE(std::ranges::count_if(cache.calls, [](auto& each) { return !each->got; }) < 200);
  }
  cache.get_many(0, numbered_keys(199));  // The keys that are being loaded have the same limit.
  CHECK(!cache.get(0, "198")->got);
  CHECK(cache.get(0, "199")->got.value().error() == lifering::errc::busy);
}

TEST_CASE("if one member's loader fails, other members still refresh the value") {
  simulated_cache cache(
      1, with_replicas(1), 2,
      {.expiry = 2s, .refresh_ahead = 1s, .stale_if_error = 1h, .load_timeout = 1s});
  const std::string key = key_of(cache.world, 0);  // So host 0 is the first to see that it is due.
  cache.get(0, key);
  cache.world.run_for(100ms);
  cache.loader_faults[0] = GENERATE(loader_fault::fails, loader_fault::hangs);
  for (int step = 0; step < 1600; ++step) {
    cache.get(0, key);
    if (step % 20 == 0) cache.get(1, key);
    cache.world.run_for(5ms);
  }
  CHECK(cache.loads_at[0] == 2);
  CHECK(cache.loads_at[1] >= 4);
}

TEST_CASE("queued loads whose callers have timed out or canceled are dropped") {
  simulated_cache cache(1, with_replicas(1), 2, {.loaders = 2});
  cache.load_time = 500ms;
  const bool is_isolated = GENERATE(false, true);  // Then the loads have no load locks.
  if (is_isolated) cache.world.partition(1);
  cache.world.run_for(1s);
  cache.get(0, "a");
  cache.get(0, "b");
  cache.world.run_for(100ms);
  const bool is_canceled = GENERATE(false, true);
  for (const std::string& key : numbered_keys(8)) {
    cache.get(0, key, is_canceled ? 10s : 60ms);
    cache.world.run_for(40ms);
    if (is_canceled) cache.cancel_latest(0, key);
  }
  const auto here = cache.get(0, "wanted");
  const auto there = cache.get(1, "7");
  cache.world.run_for(800ms);
  CHECK(here->got.value());
  CHECK(there->got.value());
  cache.world.run_for(5s);
  CHECK(cache.loads_at[0] == 3);
}

TEST_CASE("loads that wait for a free loader beyond load_timeout don't fail, and are cached") {
  simulated_cache cache(1, with_replicas(1), 1, {.load_timeout = 2s, .loaders = 2});
  cache.load_time = 600ms;
  const auto timeout = GENERATE(4s, 60s);
  for (int round = 0; round < 2; ++round) {
    for (const std::string& key : numbered_keys(12))
      cache.get(0, key, timeout);
    cache.world.run_for(5s);
    CHECK(all_have_values(cache));
    CHECK(cache.loads == 12);
  }
  CHECK(cache.failed_loads == 0);
}

TEST_CASE("a get waits for another member's load for half of its timeout, and then loads locally") {
  simulated_cache cache(1, with_replicas(1), 3, {});
  cache.loader_faults[0] = loader_fault::hangs;
  cache.get(0, "key");
  cache.world.run_for(100ms);
  const auto timeout = GENERATE(1000ms, 4000ms);
  const std::array waiting{cache.get(1, "key", timeout), cache.get(1, "key", timeout),
                           cache.get(2, "key", timeout)};
  cache.world.run_for(timeout / 2 - 10ms);
  CHECK(cache.loads == 1);
  cache.world.run_for(40ms);
  for (const auto& each : waiting)
    CHECK(each->got.value());
  cache.world.run_for(12s);
  CHECK(cache.loads == 3);  // One for each member.
}

TEST_CASE(
    "if a member's load fails or hangs, a waiting member loads the key before the first member can "
    "retry") {
  simulated_cache cache(GENERATE(1U, 2U, 3U), with_replicas(1), 3, {.load_timeout = 2s});
  const std::string key = key_of(cache.world, 0);  // So host 0 would be the quickest.
  cache.loader_faults[0] = GENERATE(loader_fault::fails, loader_fault::hangs);
  cache.load_time = 200ms;
  cache.get(0, key, 1min);
  cache.world.run_for(50ms);
  const auto waiting = cache.get(1, key, 1min);
  while (!waiting->got) {
    cache.get(0, key, 1min);
    cache.world.run_for(5ms);
  }
  CHECK(*waiting->got);
  CHECK(cache.loads_at[0] == 1);
  CHECK(cache.loads_at[1] == 1);
}

TEST_CASE(
    "peers stop waiting for a member whose loader hangs or times out, until one of its loads "
    "succeeds") {
  simulated_cache cache(1, with_replicas(1), 2, {.load_timeout = 1s});
  cache.loader_faults[0] = GENERATE(loader_fault::hangs, loader_fault::times_out);
  cache.get_many(0, {"a", "b", "c"}, 100ms);
  cache.world.run_for(1200ms);
  const auto loads_for = [&](const std::string& key) {
    const std::size_t before = cache.loads;
    cache.get(0, key);
    cache.world.run_for(100ms);
    const auto other = cache.get(1, key);
    cache.world.run_for(200ms);
    CHECK(other->got);
    return cache.loads - before;
  };
  CHECK(loads_for("while it hangs") == 2);
  cache.loader_faults = {};
  loads_for("the first that returns");
  CHECK(loads_for("afterwards") == 1);
}

TEST_CASE("after some keys have failed slowly, other keys are still loaded once and cached") {
  simulated_cache cache(1, with_replicas(1), 2, {.load_timeout = 1s});
  cache.loader_faults.fill(GENERATE(loader_fault::hangs, loader_fault::times_out));
  cache.get_many(0, {"a", "b", "c"}, 100ms);
  cache.get_many(1, {"d", "e", "f"}, 100ms);
  cache.world.run_for(3s);
  cache.loader_faults = {};
  cache.loads = 0;
  cache.load_time = 300ms;
  for (int round = 0; round < 2; ++round) {
    cache.get_many(0, numbered_keys(20));
    cache.world.run_for(100ms);
    cache.get_many(1, numbered_keys(20));
    cache.world.run_for(1s);
    CHECK(cache.loads == 20);
  }
}

TEST_CASE(
    "while the database is down, members don't wait for each other's failed loads one by one") {
  simulated_cache cache(1, with_replicas(1), 6, {});
  cache.load_time = 500ms;
  cache.database_is_down = true;
  for (std::size_t i = 0; i < 6; ++i)
    cache.get(i, "key");
  cache.world.run_for(2s);
  for (const auto& each : cache.calls)
    CHECK(each->got.value().message() == "down");
  CHECK(cache.loads == 6);
}

TEST_CASE("while the database is slow, each member queries it at most once for a popular key") {
  simulated_cache cache(1, with_replicas(1), 4, {});
  cache.load_time = 4s;
  const auto interval = GENERATE(5ms, 300ms);  // With 300 ms, a member's gets don't overlap.
  const detail::instant end = cache.world.now + 5s;
  for (std::size_t step = 0; cache.world.now < end; ++step) {
    cache.get(step % 4, "key", 1s);
    cache.world.run_for(interval);
  }
  CHECK(std::ranges::max(cache.loads_at) == 1);
  CHECK(cache.calls.at(cache.calls.size() * 9 / 10)->got.value());
}

/// Four hosts read keys that keep expiring, which uses about half of the database's capacity. The
/// database pauses once, for a time that may exceed `load_timeout`.
void database_pause(std::uint64_t seed) {
  simulated_cache cache(seed, with_replicas(1), 4,
                        {.expiry = 8s, .loaders = seed % 3 == 2 ? 8U : 128U});
  shard_simulator& world = cache.world;
  const auto read_for = [&](detail::duration time) {
    for (const detail::instant end = world.now + time; world.now < end; world.run_for(5ms)) {
      const std::size_t index = world.random.below(4);
      cache.get(index, std::to_string(world.random.below(100)), 1s);
    }
  };
  cache.load_time = 80ms;
  read_for(6s);
  const auto pause = seed % 2 == 0 ? 5s : 15s;
  cache.database_workers.assign(2, world.now + pause);
  read_for(pause + 30s);
  const auto recovered = std::ssize(cache.calls);
  read_for(8s);
  world.run_for(2s);
  const auto has_failed = [](const auto& each) { return !each->got.value(); };
  const auto first = cache.calls.begin() + recovered;
  if (std::none_of(cache.calls.begin(), first, has_failed))
    throw std::logic_error("the pause had no effect");
  if (const auto failures = std::count_if(first, cache.calls.end(), has_failed); failures > 0)
    throw std::logic_error(std::to_string(failures) + " gets failed long after the pause");
}

TEST_CASE("a database of limited capacity recovers from a pause", "[long]") {
  sweep(0, 3, {database_pause});
}

TEST_CASE("the error of a get names load_timeout if a longer timeout would not have helped") {
  simulated_cache cache(1, with_replicas(1), 1, {.load_timeout = 1s});
  cache.load_time = 1500ms;
  const auto hasty = cache.get(0, "key", 900ms), patient = cache.get(0, "key", GENERATE(1s, 4s));
  cache.world.run_for(5s);
  CHECK(hasty->got.value().message() == "timed out waiting for the key to be loaded");
  CHECK_THAT(patient->got.value().message(),
             Catch::Matchers::EndsWith("load_timeout, which is 1000 ms"));
}

TEST_CASE("a get doesn't wait for peer_timeout if the port of the key's owner is closed") {
  simulated_cache cache(GENERATE(1U, 2U, 3U), {{}, /*shard_bits=*/5}, 4, {});
  const std::string key = key_of(cache.world, 3);
  cache.world.gossip_works = false;  // Real gossip takes longer than the model to notice a crash.
  cache.crash(3);
  const auto first = cache.get(0, key);
  cache.world.run_for(2s);
  CHECK(first->got.value());
  CHECK(first->took < 250ms);
}

TEST_CASE("an owner whose port looks closed still serves gets through a relay") {
  simulated_cache cache(1, with_replicas(1), 3, {});
  const std::string key = key_of(cache.world, 2);
  cache.get(2, key);
  cache.world.cuts_refuse_connections = cache.world.indirect_probes = true;
  cache.world.cut(1, 2);
  cache.world.run_for(5s);
  for (int i = 0; i < 40; ++i) {
    cache.get(1, key);
    cache.world.run_for(130ms);
  }
  CHECK(all_have_values(cache));
  CHECK(cache.loads == 1);
}

TEST_CASE("a node reports when too few members are left for the configured replicas") {
  simulated_cache cache(1, with_replicas(3), 3, {});
  const auto report = [&] { return cache.world.hosts[0].node->report_condition().value(); };
  CHECK(!report().lacks_replicas);
  SECTION("a member is drained") {
    cache.world.hosts[2].weight = 0;
  }
  SECTION("a member crashes") {
    cache.crash(2);
  }
  cache.world.run_for(5s);
  CHECK((report().lacks_replicas && !report().degraded));
  CHECK(report().summary == "0 shards moving, only 2 of 3 replicas (too few members)");
  cache.world.start(3);
  cache.world.run_for(5s);
  CHECK(report().summary == "0 shards moving");
}

TEST_CASE("while all members have weight 0, a get takes only as long as its load") {
  simulated_cache cache(1, with_replicas(1), 0, {});
  for (std::size_t i = 0; i < 3; ++i) {
    cache.world.start(i);
    cache.world.hosts[i].weight = 0;
  }
  cache.world.run_for(1s);
  CHECK(get_on_three_hosts(cache, 150ms) == "0 0 0 ");
  std::string reason;
  cache.world.submit_with(
      0, {.kind = detail::operation::clear, .timeout_ms = 100, .waits_for_deadline = true},
      [&](detail::outcome, const std::string& body) { reason = body; });
  cache.world.run_for(150ms);
  CHECK(reason == "no member is available to own the key: all members are joining or drained");
}

TEST_CASE("an owner that responds only to pings delays only the first gets, and is reported") {
  simulated_cache cache(1, with_replicas(1), 3, {});
  shard_simulator& world = cache.world;
  cache.value_size = 2000;
  const std::string key = key_of(world, 0);
  cache.get(0, key);
  world.run_for(1s);
  world.hosts[0].loses_large_packets = true;
  const auto report = [&] { return world.hosts[1].node->report_condition().value(); };
  const auto first = cache.get(1, key);
  world.run_for(390ms);
  CHECK(!first->got);
  CHECK(!report().degraded);
  world.run_for(200ms);
  CHECK(first->got.value());
  world.breaks_per_thousand = GENERATE(0U, 10U);  // A blocked connection times out in the end.
  for (int i = 0; i < 20; ++i) {
    const auto later = cache.get(1, key);
    world.run_for(250ms);
    CHECK(later->got.value());
    CHECK(later->took < 50ms);
  }
  world.breaks_per_thousand = 0;
  world.run_for(100ms);
  CHECK(report().degraded);
  CHECK_THAT(report().summary, Catch::Matchers::EndsWith(", no response from \"0\""));

  world.heal();
  world.run_for(200ms);
  CHECK(!report().degraded);
  const std::size_t loads = cache.loads;
  cache.get(1, key);
  world.run_for(100ms);
  CHECK(cache.loads == loads);
}

TEST_CASE("a congested link to an owner delays gets only briefly, and the owner is reported") {
  simulated_cache cache(1, with_replicas(1), 2, {.near_time = 0ms});
  shard_simulator& world = cache.world;
  cache.value_size = 20'000;
  const auto key = [&](int number) { return key_of(world, 0, std::to_string(number)); };
  const bool hits = GENERATE(false, true);  // Then the responses congest it, and else the fills.
  for (int i = 0; hits && i < 40; ++i)
    cache.get(0, key(i));
  world.run_for(200ms);
  world.bytes_per_second = 200'000;
  bool is_named = false;
  for (int i = 0; i < 120; ++i) {
    cache.get(1, key(hits ? i % 40 : i));
    world.run_for(25ms);
    is_named = is_named || !world.hosts[1].node->report_condition().value().unresponsive.empty();
  }
  world.run_for(1s);
  REQUIRE(all_have_values(cache));
  CHECK(std::ranges::all_of(cache.calls, [](auto& each) { return each->took < 1200ms; }));
  CHECK(is_named);
}

TEST_CASE(
    "cached entries survive a crash while an unhealthy member keeps a new node from completing its "
    "join") {
  auto node = with_replicas(2);
  node.shard_bits = 11;  // So that a report is a large packet.
  node.partition_timeout = 2s;
  simulated_cache cache(GENERATE(1U, 2U, 3U), node, 4, {});
  shard_simulator& world = cache.world;
  const std::string key = key_of(world, 0);
  cache.get(0, key);
  world.run_for(200ms);
  world.hosts[2].loses_large_packets = true;
  world.start(4);
  world.run_for(300ms);
  REQUIRE(world.hosts[4].node->stats().nodes == 5);
  REQUIRE(!world.hosts[4].node->stats().serving);
  cache.crash(3);
  world.run_for(3s);
  world.heal();
  world.run_until_balanced();
  cache.get(0, key);
  world.run_for(200ms);
  CHECK(cache.loads == 1);
}

TEST_CASE(
    "copying a shard to a new node that responds only to pings doesn't block writes to the shard") {
  simulated_cache cache(1, with_replicas(1), 1, {.near_time = 0ms});
  shard_simulator& world = cache.world;
  const auto keys = numbered_keys(16);
  cache.value_size = 2000;
  cache.get_many(0, keys);
  world.run_for(100ms);
  world.start(1);
  world.hosts[1].loses_large_packets = true;
  world.run_for(1s);
  cache.value_size = 100'000;
  for (int round = 0; round < 30; ++round) {  // More than a channel's backlog piles up.
    for (const std::string& key : keys)
      cache.change(0, key);
    world.run_for(50ms);
    cache.get_many(0, keys);
    world.run_for(100ms);
    REQUIRE(all_have_values(cache));
    REQUIRE(std::stoi(cache.calls.back()->got->or_throw()) == round + 1);
  }
}

TEST_CASE("an idle large group reports none of its members as unresponsive") {
  const large_group_rules rules;
  simulated_cache cache(GENERATE(1U, 2U), with_replicas(2), 6, {});
  for (int step = 0; step < 1500; ++step) {
    if (step % 500 == 0) cache.get_many(0, numbered_keys(20));
    cache.world.run_for(5ms);
    REQUIRE(std::ranges::none_of(cache.world.hosts, [](auto& each) {
      return each.node->report_condition().value().degraded;
    }));
  }
}

TEST_CASE("lookups of many keys are batched, both for hits and while another member loads them") {
  simulated_cache cache(1, with_replicas(1), 3, {});
  const auto keys = numbered_keys(200);
  const auto& forwarded = cache.world.hosts[1].counters.forwarded;
  cache.load_time = 3s;
  cache.get_many(0, keys);
  cache.world.run_for(200ms);
  for (const std::string& key : keys)
    cache.get(1, key);
  cache.world.run_for(3200ms);
  CHECK(all_have_values(cache));
  CHECK(cache.loader_calls == 1);
  CHECK(forwarded <= 2 * 60);  // One poll of each of two owners every 64 ms.

  const std::uint64_t before = forwarded;
  cache.get_many(1, keys);
  cache.world.run_for(100ms);
  CHECK(all_have_values(cache));
  CHECK(forwarded - before == 2);
}

TEST_CASE(
    "get_many() calls the batch loader only once to refresh its keys, or to bypass a peer's hung "
    "load") {
  simulated_cache cache(1, with_replicas(1), 3, {.expiry = 2s, .refresh_ahead = 1s});
  const bool first_hangs = GENERATE(false, true);
  if (first_hangs) cache.loader_faults[0] = loader_fault::hangs;
  cache.get_many(0, numbered_keys(100));
  cache.world.run_for(1300ms);
  cache.get_many(1, numbered_keys(100), 1s);
  cache.world.run_for(600ms);
  CHECK(cache.calls.back()->got.value());
  CHECK(cache.loads == 200);
  CHECK(cache.loader_calls == 2);
}

TEST_CASE("clearing a prefix keeps the other keys on their owners and backups") {
  simulated_cache cache(1, with_replicas(GENERATE(2U, 3U)), 3, {});
  for (const std::string& key : numbered_keys(20))
    cache.get_many(0, {"a" + key, "b" + key});
  cache.world.run_for(300ms);
  for (detail::shard_id shard = 0; shard < 8; ++shard)
    cache.change_all(0, shard, "a");
  cache.world.run_for(300ms);
  cache.crash(2);
  cache.world.run_until_balanced();
  for (const std::string& key : numbered_keys(20))
    cache.get_many(1, {"a" + key, "b" + key});
  cache.world.run_for(300ms);
  CHECK(all_have_values(cache));
  CHECK(cache.loads == 40 + 20);
  cache.verify();
}

/// Host 3 has left, and its forwarder still has its connections to the others.
struct departed_host final : detail::effects {
  departed_host() {
    world.hosts[3].leaving = true;
    world.run_until_balanced();
  }

  detail::node_id id_of(std::size_t index) { return world.hosts[index].node->group().self(); }
  void send(detail::node_id to, const detail::message& what) override {
    for (std::size_t i = 0; i < 3; ++i) {
      if (members[i] != to || ignores[i]) continue;
      world.hosts[i].node->receive(self, what);
      world.hosts[i].has_input = true;
    }
  }
  void complete(detail::call_id, detail::outcome result, std::string) override { ended = result; }
  void complete_many(detail::call_id, std::vector<detail::response>) override {}

  /// Writes the value, or erases the key if it is empty. Calls `then` once the request is sent.
  detail::outcome change(
      const std::string& value, const std::function<void()>& then = [] {}) {
    return execute(value.empty() ? detail::operation::clear : detail::operation::write, value,
                   then);
  }

  detail::outcome execute(
      detail::operation kind, const std::string& value = {},
      const std::function<void()>& then = [] {}) {
    ended.reset();
    changes.set_time(world.now);
    changes.submit(
        {++last_id, kind, detail::shard_of("key", world.settings), 0, 1000, "key", value, true});
    for (then(); !ended; changes.advance()) {
      world.run_for(5ms);
      changes.set_time(world.now);
      for (std::size_t i = 0; i < 3; ++i) {
        for (const detail::response& each : std::exchange(world.hosts[i].sent_back, {}))
          changes.on_response(members[i], each);
      }
    }
    return *ended;
  }

  std::string stored() {
    const auto& read = world.submit(1, "key");
    world.run_for(100ms);
    return read.seen.saw.value();
  }

  shard_simulator world{1, with_replicas(1), 4, detail::entry_source::loader};
  detail::node_id self = id_of(3);
  const detail::node_list members{id_of(0), id_of(1), id_of(2)};
  detail::forwarder changes{world.settings, *this, members};
  std::array<bool, 3> ignores{};
  detail::call_id last_id = 0;
  std::optional<detail::outcome> ended;
};

TEST_CASE("a node that has left forwards its requests to any member that still responds") {
  using detail::outcome;
  departed_host left;
  CHECK(left.change("first") == outcome::done);
  CHECK(left.stored() == "first");

  SECTION("an erasure doesn't wait for an unresponsive member") {
    left.ignores[0] = true;
    CHECK(left.change("") == outcome::done);
    CHECK(left.stored().empty());
    CHECK(left.change("second") == outcome::done);
  }
  SECTION("a write that may have been executed is not retried") {
    left.ignores[0] = true;
    const bool is_gone = GENERATE(false, true);
    CHECK(left.change("lost", [&] {
      is_gone ? left.changes.disconnected(left.members[0]) : void();
    }) == outcome::unknown);
    CHECK(left.stored() == "first");
    CHECK(left.change("second") == outcome::done);
  }
  SECTION("a write that a member has rejected goes to the next member") {
    left.ignores[0] = true;
    const outcome rejection = GENERATE(outcome::busy, outcome::unavailable);
    const auto reject = [&] {
      left.changes.on_response(left.members[0], {left.last_id, rejection});
    };
    CHECK(left.change("second", reject) == outcome::done);
  }
  SECTION("requests beyond max_requests are rejected, and abort() fails the pending ones") {
    const lifering::cache_node_options only_one{.max_requests = 1};
    detail::forwarder narrow(only_one, left, left.members);
    narrow.submit({.id = 8, .timeout_ms = 900});
    CHECK(narrow.next_deadline() == only_one.peer_timeout);
    narrow.submit({.id = 9, .timeout_ms = 900});
    narrow.on_response(left.members[1],
                       {8, outcome::done});  // The request wasn't sent to this member.
    CHECK(left.ended == outcome::busy);
    narrow.abort();
    CHECK(left.ended == outcome::unknown);
  }
  SECTION("a read skips an unresponsive member, and only the first read waits if none responds") {
    left.ignores[0] = true;
    CHECK(left.execute(detail::operation::read) == outcome::done);
    left.ignores = {true, true, true};
    const detail::instant began = left.world.now;
    CHECK(left.execute(detail::operation::read) == outcome::unknown);
    CHECK(left.execute(detail::operation::read) == outcome::unavailable);
    CHECK(left.world.now == began + 400ms);
    left.ignores = {};
    CHECK(left.change("second") == outcome::done);
  }
  SECTION("a request fails if all members are disconnected") {
    for (const detail::node_id each : left.members)
      left.changes.disconnected(each);
    CHECK(left.change("") == outcome::unavailable);
  }
  SECTION("a node that was never a member is rejected") {
    left.self = 1'000'000;
    CHECK(left.change("forged") == outcome::unavailable);
    CHECK(left.stored() == "first");
  }
}

TEST_CASE("no get returns a removed value under random member and database faults") {
  sweep(0, 4, {changes_and_faults});
}

TEST_CASE("no get returns a removed value, with more seeds", "[long]") {
  sweep(4, 150, {changes_and_faults});
}

/// A host with a slow clock copies a value just before a host with a fast clock removes it.
void read_during_a_removal(simulated_cache& cache) {
  const std::string key = key_of(cache.world, 0);
  cache.get(0, key);
  cache.world.hosts[1].clock_rate = shard_simulator::slowest_clock;
  cache.world.hosts[2].clock_rate = shard_simulator::fastest_clock;
  cache.world.start(1);
  cache.world.start(2);
  cache.world.hosts[1].weight = cache.world.hosts[2].weight = 0;
  cache.world.run_until_balanced();
  for (const auto copied = cache.get(1, key); !copied->got;)
    cache.world.run_for(5ms);
  cache.change(2, key);
  for (int step = 0; step < 500; ++step) {
    cache.get(1, key);
    cache.world.run_for(5ms);
  }
  REQUIRE(cache.calls.back()->oldest_allowed == 1);
}

TEST_CASE("remove() returns only after the near copies have expired, even by a slow clock") {
  simulated_cache cache(1, with_replicas(1), 1, {.near_time = 2s});
  read_during_a_removal(cache);
  CHECK_NOTHROW(cache.verify());
}

TEST_CASE("the simulator finds a removed value if remove() doesn't wait for the near copies") {
  simulated_cache cache(1, with_replicas(1), 1, {.near_time = 2s});
  cache.changes_wait = false;
  read_during_a_removal(cache);
  CHECK_THROWS_WITH(cache.verify(), "a removed value was returned");
}

TEST_CASE("a near copy expires with its entry") {
  simulated_cache cache(1, with_replicas(1), 2, {.expiry = 2s, .near_time = 1min});
  const std::string key = key_of(cache.world, 0);
  for (const std::size_t loads : {1U, 1U, 2U}) {
    cache.get(1, key);
    cache.world.run_for(1100ms);
    CHECK(cache.loads == loads);
  }
}

TEST_CASE("the default lifetime is spread over its last tenth, but an explicit one is exact") {
  std::map<std::int64_t, int> expiries_by_minute;
  for (detail::load_id id = 1; id <= 600; ++id) {
    ++expiries_by_minute[(1h - detail::record::of("v", id, {}, {}).served_until) / 1min];
    REQUIRE(detail::record::of("v", id, 1h, {}).served_until == 1h);
  }
  for (int minute = 0; minute < 6; ++minute)
    CHECK(expiries_by_minute[minute] > 70);
  CHECK(expiries_by_minute.size() == 6);
}

TEST_CASE("concurrent gets of a key cause one load, even if its value is not cached") {
  simulated_cache cache(1, with_replicas(GENERATE(1U, 2U)), 3, {});
  cache.load_time = 300ms;
  const bool is_kept = GENERATE(true, false);
  if (!is_kept) cache.expiry = 0ms;
  CHECK(get_on_three_hosts(cache, 500ms) == "0 0 0 ");
  CHECK(cache.loads == 1);
  CHECK(get_on_three_hosts(cache, 500ms) == "0 0 0 ");
  CHECK(cache.loads == (is_kept ? 1 : 2));
}

TEST_CASE("members that wait for a value which is too large to store load it concurrently") {
  simulated_cache cache(1, with_replicas(1), 3, {});
  cache.load_time = 500ms;
  cache.value_size = shard_simulator::max_bytes + 1;
  CHECK(get_on_three_hosts(cache, 1300ms) == "0 0 0 ");
}

TEST_CASE("if the owner freezes, a remove is retried at the next owner, but a set is not") {
  const auto kind = GENERATE(detail::operation::clear, detail::operation::write);
  simulated_cache cache(1, with_replicas(GENERATE(1U, 2U)), 3, {});
  shard_simulator& world = cache.world;
  world.run_for(1s);
  world.hosts[world.owner_of("key")].frozen = true;
  std::optional<detail::outcome> ended;
  world.submit_with((world.owner_of("key") + 1) % 3,
                    {.kind = kind, .timeout_ms = 20'000, .key = "key", .waits_for_deadline = true},
                    [&](detail::outcome result, const std::string&) { ended = result; });
  world.run_for(15s);
  const bool is_removal = kind == detail::operation::clear;
  CHECK(ended == (is_removal ? detail::outcome::done : detail::outcome::unknown));
}

TEST_CASE(
    "a value whose load finishes while the owner is paused is served to all members after the "
    "pause") {
  simulated_cache cache(1, with_replicas(GENERATE(1U, 2U)), 3, {});
  shard_simulator& world = cache.world;
  world.run_for(1s);
  world.gossip_works = false;
  const std::size_t owner = world.owner_of("key");
  cache.load_time = 500ms;
  const auto first = cache.get((owner + 1) % 3, "key");
  world.run_for(100ms);
  world.hosts[owner].frozen = true;
  world.run_for(700ms);
  CHECK(first->got.value());
  world.heal();
  world.run_for(200ms);
  CHECK(get_on_three_hosts(cache, 100ms) == "0 0 0 ");
  CHECK(cache.loads == 1);
}

TEST_CASE("a value that is loaded after load_timeout is still stored") {
  simulated_cache cache(1, with_replicas(1), 3, {.load_timeout = 500ms});
  cache.load_time = 700ms;
  cache.get(0, "key", 300ms);
  cache.world.run_for(900ms);
  CHECK(get_on_three_hosts(cache, 100ms) == "0 0 0 ");
}

TEST_CASE("with refresh_ahead no caller of a popular key waits") {
  const auto ahead = GENERATE(800ms, 60'000ms);  // At most half of the lifetime is used.
  simulated_cache cache(1, with_replicas(1), 3, {.expiry = 2s, .refresh_ahead = ahead});
  cache.load_time = 500ms;
  get_on_three_hosts(cache, 700ms);
  for (int i = 0; i < 100; ++i)
    REQUIRE(get_on_three_hosts(cache, 100ms) == "0 0 0 ");
  CHECK(cache.loads >= 6);  // One in every 1.7 to 1.9 s.
  CHECK(cache.loads <= (ahead == 800ms ? 7 : 8));
}

TEST_CASE("stale_if_error serves the expired value until its limit, unless the key is removed") {
  simulated_cache cache(1, with_replicas(1), 3,
                        {.expiry = 1s, .stale_if_error = 5s, .load_timeout = 500ms});
  get_on_three_hosts(cache, 1200ms);
  cache.database_is_down = true;
  if (GENERATE(false, true)) cache.load_time = 1min;
  CHECK(get_on_three_hosts(cache, 700ms) == "0 0 0 ");
  for (int i = 0; i < 30; ++i)
    REQUIRE(get_on_three_hosts(cache, 100ms) == "0 0 0 ");
  CHECK(cache.loads <= 7);  // One on each member for the first gets, and then one in a second.

  SECTION("the limit is reached") {
    cache.world.run_for(1200ms);
  }
  SECTION("the key is removed") {
    cache.change(0, "key");
    cache.world.run_for(200ms);
  }
  CHECK(get_on_three_hosts(cache, 700ms) == "fails fails fails ");
}

TEST_CASE(
    "with stale_if_error, a get that waits for a hung load returns the expired value, unless the "
    "key was removed") {
  simulated_cache cache(1, with_replicas(1), 1, {.expiry = 1s, .stale_if_error = 1min});
  cache.get(0, "key");
  cache.world.run_for(1200ms);
  cache.load_time = 1min;
  cache.get(0, "key");
  cache.world.run_for(500ms);
  const bool is_removed = GENERATE(false, true);
  if (is_removed) cache.change(0, "key");
  cache.world.run_for(500ms);
  const auto with_short_timeout = cache.get(0, "key", 200ms);
  cache.world.run_for(250ms);
  CHECK(!with_short_timeout->got.value() == is_removed);
}

TEST_CASE("the loader is not called faster than its large values can be stored") {
  auto settings = with_replicas(1);
  settings.peer_timeout = 2s;  // One value takes a second.
  settings.request_timeout = 1min;
  simulated_cache cache(1, settings, 2, {.loaders = 2});
  cache.value_size = 1 << 20;
  cache.world.bytes_per_second = 1 << 20;
  for (int i = 0; cache.calls.size() < 100; ++i) {
    if (cache.world.owner_of(std::to_string(i)) == 1) cache.get(0, std::to_string(i));
  }
  cache.world.run_for(1500ms);
  CHECK(cache.loads > 32);
  CHECK(cache.loads < 60);
  cache.world.run_for(6s);  // But no caller fails for that.
  CHECK(all_have_values(cache));
}

TEST_CASE("an unchanged large value is sent to each member once") {
  simulated_cache cache(1, with_replicas(1), 2, {});
  cache.value_size = 100'000;
  const std::size_t other = 1 - cache.world.owner_of("key");
  for (int i = 0; i < 20; ++i) {
    if (i == 10) cache.change(other, "key");
    cache.world.run_for(150ms);
    const auto call = cache.get(other, "key");
    cache.world.run_for(150ms);
    CHECK(call->got.value().or_throw() == (i < 10 ? "0" : "1") + std::string(99'999, ' '));
  }
  CHECK(cache.response_bytes / cache.value_size == 2);
}

TEST_CASE("while the loader hangs, the numbers of loader calls and of queued loads stay bounded") {
  const lifering::cache_options settings{.load_timeout = 100ms, .loaders = 8};
  lifering::cache_detail::load_queue queue(settings);
  std::size_t calls = 0;
  detail::instant now{};
  for (std::uint64_t id = 1; id <= 20'000; ++id) {
    queue.add({id, "key", now += 1ms});
    while (queue.take_overdue(now)) {
    }
    while (queue.begin_call(now))
      ++calls;
  }
  CHECK(calls == 8 + queue.max_hung_calls);
  queue.end_call(1);
  CHECK(queue.begin_call(now).value().loads.at(0).id == 20'000);  // The newest can still succeed.
  CHECK(!queue.take(19'900));
  CHECK(queue.take(19'901));
}

}  // namespace
}  // namespace lifering_test::single_flight_test
