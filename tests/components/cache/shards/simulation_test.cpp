// Scenarios and random runs in the simulator. LIFERING_SEED=n replays one run, and LIFERING_RUNS=n
// sets how many there are of each kind. The nodes follow the rules of the embedded cache, or with
// LIFERING_CACHE_PROGRAM=1 those of lifering-cache.
#include "simulator.hpp"
#include "support/assertions/catch.hpp"
#include "sweep.hpp"

namespace lifering_test {
namespace {

using namespace std::chrono_literals;
using detail::outcome;
constexpr std::size_t host_count = shard_simulator::host_count;

/// Half of the runs copy slowly, so that faults hit copies under way. The same faults last for many
/// leases in one run, and for hardly one in another.
detail::node_settings varied(std::uint64_t seed, std::uint64_t min_replicas) {
  auto settings = simulated(min_replicas + seed % (4 - min_replicas));
  lifering::base::rng random(~seed);
  settings.move_bytes_per_second = random.below(2) * 1200;  // About 50 entries.
  settings.lease = std::array{200ms, 300ms, 500ms, 1000ms}[random.below(4)];
  settings.shard_bits = 2 + static_cast<unsigned>(random.below(3));
  return settings;
}

void pause_up_to(shard_simulator& world, std::uint64_t milliseconds) {
  world.run_for(
      std::chrono::milliseconds(world.random.below(1 + world.random.below(milliseconds))));
}

/// A join, leave, drain or change of weight. Host 0 stays, so that entries have somewhere to go.
void plan_a_move(shard_simulator& world) {
  auto& host = world.hosts[1 + world.random.below(host_count - 1)];
  if (!host.node) return world.start(host.index);
  host.leaving = host.leaving || world.random.chance(1, 2);
  host.weight = static_cast<std::uint32_t>(1000 * world.random.below(4));
}

/// Sometimes stops the requests for so long that the nodes of a large group become idle. They
/// resume at some time after the next fault.
void maybe_idle(shard_simulator& world) {
  if (shard_simulator::max_small_group == host_count || !world.workload ||
      world.random.chance(1, 2))
    return;
  world.idle_until = world.now + 2s + std::chrono::milliseconds(world.random.below(1500));
  world.run_for(2s);
}

void planned_moves(std::uint64_t seed) {
  shard_simulator world(seed, varied(seed, 1), 3);
  world.workload = true;
  world.breaks_per_thousand = seed % 2 * 10;
  for (int i = 0; i < 12; ++i) {
    if (i % 4 == 0) maybe_idle(world);
    plan_a_move(world);
    pause_up_to(world, 600);
  }
  world.breaks_per_thousand = 0;
  world.verify(loss::forbidden);
  const auto failed = [](const auto& call) {
    return call.result != outcome::done && (call.writes || call.had_joined);
  };
  if (seed % 2 == 0 && std::ranges::any_of(world.calls, failed)) {
    throw std::logic_error("a request failed without a fault");
  }
}

void one_fault_at_a_time(std::uint64_t seed) {
  shard_simulator world(seed, varied(seed, 2), 4);
  world.workload = true;
  for (int i = 0; i < 3; ++i) {
    world.hosts[world.random.below(4)].weight = world.random.chance(1, 2) ? 300 : 3000;
    pause_up_to(world, 400);
    maybe_idle(world);
    const std::size_t victim = world.random.below(4);
    const auto fault = world.random.below(3);
    if (fault == 0) world.crash(victim);
    if (fault == 1) world.hosts[victim].frozen = true;
    if (fault == 2) world.partition(1U << victim);
    pause_up_to(world, 2500);
    world.heal();
    if (fault == 0) world.start(victim);
    world.run_until_balanced();
  }
  world.verify(loss::forbidden);
}

void cause_random_event(shard_simulator& world) {
  auto& host = world.hosts[world.random.below(host_count)];
  switch (world.random.below(10)) {
    case 0:
      return host.index == 0 ? void() : world.crash(host.index);
    case 1:
      host.frozen = !host.frozen;
      return;
    case 2:
      return world.partition(world.random.next());
    case 3:
      host.cut_towards[world.random.below(host_count)] = true;
      return;
    case 4:
      return world.cut(host.index, world.random.below(host_count));
    case 5:
    case 6:
      return world.heal();
    default:
      return plan_a_move(world);
  }
}

void run_faults_then_heal(shard_simulator& world) {
  world.breaks_per_thousand = 5;
  for (int i = 0; i < 16; ++i) {
    if (i % 8 == 0) maybe_idle(world);
    cause_random_event(world);
    pause_up_to(world, 1200);
  }
  world.heal();
  world.breaks_per_thousand = 0;
  world.run_for(1s);
  world.workload = false;
  world.hosts[0].node->note_first_use();  // In case the whole group has died.
  world.run_until_balanced();
}

void many_concurrent_faults(std::uint64_t seed) {
  shard_simulator world(seed, varied(seed, 1), 5);
  world.workload = true;
  world.indirect_probes = seed % 5 < 3;
  run_faults_then_heal(world);
  // If a whole majority has died, the rest carries on with older entries after partition_timeout.
  if (world.hosts[0].node->group().current().branch == 0) world.verify(loss::allowed);
}

void split_brains(std::uint64_t seed) {
  auto settings = varied(seed, 1);
  settings.partition_timeout = 2 * settings.lease;
  shard_simulator world(seed, settings, 5);
  world.allow_two_owners = true;
  world.indirect_probes = seed % 5 < 3;
  world.hosts[5].has_seeds = false;
  world.start(5);
  world.hosts[5].node->note_first_use();
  run_faults_then_heal(world);
  world.allow_two_owners = false;
  world.workload = true;
  world.run_for(300ms);
  world.verify(loss::forbidden);
}

void require(bool holds, const char* broken) {
  if (!holds) throw std::logic_error(broken);
}

/// Writes the keys "0" to "39", which include those of the random workload.
void fill(shard_simulator& world, std::size_t through = 0) {
  for (int i = 0; i < 40; ++i)
    world.submit(through, std::to_string(i), "filled " + std::to_string(world.calls.size()));
  world.run_for(500ms);
}

bool all_succeeded(const shard_simulator& world, std::size_t first_call = 0) {
  return std::all_of(world.calls.begin() + static_cast<std::ptrdiff_t>(first_call),
                     world.calls.end(),
                     [](const auto& call) { return call.result == outcome::done; });
}

/// All links fail, for a short time or beyond the partition timeout, and come back one by one.
void outage(std::uint64_t seed) {
  shard_simulator world(seed, simulated(1 + seed % 2), 3 + seed % 4);
  world.removes_last_peers = false;
  // In the embedded cache, each node starts afresh after the partition timeout.
  const bool loses = seed % 3 == 0 && world.source == detail::entry_source::loader;
  world.allow_two_owners = loses;
  fill(world);
  for (auto& host : world.hosts)
    host.cut_towards.fill(true);
  world.run_for(seed % 3 == 0 ? 12s : 2s);
  for (std::size_t back = 1; back < host_count; ++back) {
    for (std::size_t other = 0; other < back; ++other)
      world.hosts[back].cut_towards[other] = world.hosts[other].cut_towards[back] = false;
    pause_up_to(world, 250);
  }
  world.verify(loses ? loss::allowed : loss::forbidden);
}

/// New hosts bootstrap a separate group while the old ones are too busy to respond.
void scale_out(std::uint64_t seed) {
  const std::size_t old = 1 + seed % 3;
  shard_simulator world(seed, simulated(1 + seed % 2), old);
  fill(world);
  world.allow_two_owners = true;
  for (std::size_t i = 0; i < host_count; ++i) {
    if (i < old) world.hosts[i].frozen = true;
    world.hosts[i].has_seeds = false;
    if (i >= old) world.start(i);
  }
  world.run_for(500ms);
  world.hosts[old].node->note_first_use();
  pause_up_to(world, 3000);
  for (std::size_t i = 0; i < old; ++i) {
    world.hosts[i].frozen = false;
    pause_up_to(world, 100);
  }
  world.verify(loss::forbidden);
}

/// One host pauses for longer than the peer timeout, but gossip doesn't declare it failed.
void short_pause(std::uint64_t seed) {
  shard_simulator world(seed, varied(seed, 1), 2 + seed % 4);
  world.run_for(2s);  // Until gossip has announced all hosts.
  world.gossip_works = false;
  world.workload = true;
  world.hosts[0].weight = 3000;
  pause_up_to(world, 200);
  world.hosts[world.random.below(2)].frozen = true;
  world.run_for(250ms);
  pause_up_to(world, 500);
  world.heal();
  world.verify(loss::forbidden);
  for (const auto& call : world.calls)
    require(!call.writes || call.result == outcome::done, "a write failed in a short pause");
}

/// Two hosts can't reach each other, from the start of one of them or from some later moment.
void broken_link(std::uint64_t seed) {
  auto settings = varied(seed, 1);
  settings.partition_timeout = 10 * settings.lease;
  shard_simulator world(seed, settings, 4);
  world.indirect_probes = true;
  world.workload = true;
  world.cut(world.random.below(3), seed % 2 == 0 ? 3 : 4);
  world.start(4);
  world.breaks_per_thousand = 5;
  world.run_for(2s);
  world.breaks_per_thousand = 0;
  world.run_for(7 * settings.lease);
  const std::size_t first_call = world.calls.size();
  world.hosts[3].weight = 3000;
  world.run_for(1s);
  world.verify(loss::forbidden);
  require(all_succeeded(world, first_call), "a request failed although a relay was available");
}

/// A firewall closes the port of a running node, whose own connections still work.
void closed_port(std::uint64_t seed) {
  shard_simulator world(seed, simulated(2), 5);
  world.workload = true;
  world.run_for(500ms);
  auto& closed = world.hosts[seed % 5];
  closed.firewalled = true;
  world.run_for(20 * world.settings.lease);
  const std::size_t healthy = (closed.index + 1) % 5;
  require(world.hosts[healthy].node->stats().nodes == 4, "the node is not removed");
  const auto& write = world.submit(healthy, "key", "value");
  world.run_for(500ms);
  require(write.result == outcome::done, "the remaining nodes don't serve");
  closed.firewalled = false;
  world.verify(loss::forbidden);
}

/// Both sides of a long partition write, each to different keys.
void both_sides_write(std::uint64_t seed) {
  auto settings = simulated(1 + seed % 3);
  settings.partition_timeout = 2s;
  shard_simulator world(seed, settings, 5);
  fill(world);
  world.allow_two_owners = true;
  world.partition(seed % 2 == 0 ? 0b00011 : 0b00010);
  world.run_for(4s);
  for (int i = 0; i < 20; ++i)
    world.submit(i < 10 ? 1 : 4, std::to_string(i), i % 2 == 0 ? "new" : "");
  world.run_for(500ms);
  require(all_succeeded(world), "one side of the partition doesn't serve");
  const auto read_all = [&] {
    const std::size_t first = world.calls.size();
    for (int i = 0; i < 40; ++i)
      world.submit(4, std::to_string(i));
    world.run_for(500ms);
    std::vector<std::string> values;
    for (std::size_t i = first; i < world.calls.size(); ++i)
      values.push_back(world.calls[i].seen.saw.value());
    return values;
  };
  std::vector<std::string> expected = read_all();
  std::fill_n(expected.begin(), 10, "");
  world.heal();
  world.run_until_balanced();
  const std::vector<std::string> found = read_all();
  std::string wrong;
  for (std::size_t i = 0; i < found.size(); ++i) {
    if (found[i] != expected[i])
      wrong += "; key " + std::to_string(i) + " is '" + found[i] + "', not '" + expected[i] + "'";
  }
  require(wrong.empty(),
          ("the erased keys differ from those that the minority wrote" + wrong).c_str());
}

/// Three of five nodes are frozen until the other two have resumed serving without them. Gossip
/// needs a moment after the thaw, in which the three reach only each other.
void frozen_majority(std::uint64_t seed) {
  auto settings = simulated(1 + seed % 3);
  settings.partition_timeout = 2s;
  shard_simulator world(seed, settings, 5);
  world.workload = true;
  world.run_for(500ms);
  for (std::size_t i = 0; i < 3; ++i)
    world.hosts[(seed + i) % 5].frozen = true;
  world.run_for(5s);
  require(world.hosts[(seed + 3) % 5].node->stats().serving, "the minority doesn't serve");
  world.heal();
  world.partition(std::uint64_t{1} << (seed + 3) % 5 | std::uint64_t{1} << (seed + 4) % 5);
  world.run_for(150ms);
  for (std::size_t i = 0; i < 3 && seed % 2 == 0; ++i)  // A machine that swaps stalls again.
    world.hosts[(seed + i) % 5].frozen = true;
  world.run_for(seed % 2 == 0 ? 1800ms : 0ms);
  for (auto& each : world.hosts)
    each.frozen = false;
  world.run_for(150ms);
  world.heal();
  world.verify(loss::allowed);
}

/// Runs until the condition holds, which it must within that time.
void await(shard_simulator& world, detail::duration limit, auto holds, const char* otherwise) {
  for (const auto end = world.now + limit; !holds(); world.run_for(5ms))
    require(world.now < end, otherwise);
}

/// Whether each shard is served by one of the first hosts.
bool first_hosts_serve_all(shard_simulator& world, std::size_t count) {
  std::size_t owned = 0;
  for (std::size_t i = 0; i < count; ++i) {
    const lifering::cache_node_stats state = world.hosts[i].node->stats();
    if (state.serving) owned += state.shards_owned;
  }
  return owned == std::size_t{1} << world.settings.shard_bits;
}

/// The host loses power, so connection attempts time out instead of finding a closed port.
void power_off(shard_simulator& world, std::size_t index) {
  world.crash(index);
  for (std::size_t other = 0; other < host_count; ++other)
    world.cut(index, other);
}

/// One host is restarted in every lease period, and another one is powered off permanently.
void crash_loop(std::uint64_t seed) {
  shard_simulator world(seed, simulated(1 + seed % 2), 5);
  world.workload = true;
  const detail::node_id dead = world.hosts[3].node->group().self();
  for (int turn = 0; turn < 14; ++turn) {
    if (turn == 4) power_off(world, 3);
    world.crash(4);
    pause_up_to(world, 100);
    world.start(4);
    world.run_for(world.settings.lease);
  }
  for (const detail::assignment& each : world.hosts[0].node->assignments())
    require(each.owner() != dead, "the dead host's shards have not been taken over");
  require(world.hosts[0].counters.resets == 0, "a healthy node was removed");
  world.verify(loss::allowed);
}

/// More hosts than there are healthy ones crash soon after each start, as with a bad image.
void crashing_scale_out(std::uint64_t seed) {
  shard_simulator world(seed, simulated(1 + seed % 2), 2);
  world.workload = true;
  for (int turn = 0; turn < 10; ++turn) {
    for (std::size_t i = 2; i < 5; ++i)
      world.start(i);
    for (int step = 0; step < 10; ++step) {
      world.run_for(turn < 3 ? 70ms : 30ms);  // Less than five leases in all.
      require(turn < 4 || first_hosts_serve_all(world, 2),
              "the healthy hosts don't serve all shards");
    }
    for (std::size_t i = 2; i < 5; ++i) {
      world.crash(i);
      world.run_for(turn < 3 ? 2 * world.settings.lease : 10ms);
    }
  }
  world.start(2);  // It is admitted once it stays up.
  await(
      world, 10 * world.settings.lease, [&] { return world.hosts[0].node->stats().nodes == 3; },
      "the repaired host is not admitted");
  world.verify(loss::allowed);
}

/// A host reaches only one of the five others, and another one is powered off.
void few_links(std::uint64_t seed) {
  shard_simulator world(seed, simulated(1 + seed % 2), host_count);
  world.workload = true;
  world.indirect_probes = seed % 4 < 2;
  for (std::size_t other = 1; other < 5; ++other)
    world.cut(5, other);
  world.run_for(14 * world.settings.lease);
  power_off(world, 4);
  const auto all_served = [&] {
    return std::ranges::all_of(world.hosts[1].node->assignments(),
                               [&](const detail::assignment& each) {
                                 return world.hosts[1].node->group().contains(each.owner());
                               }) &&
           world.hosts[1].node->group().settled() && world.hosts[1].node->stats().nodes < 6;
  };
  await(world, 12 * world.settings.lease, all_served, "the remaining nodes don't serve all shards");
  world.heal();
  world.verify(loss::allowed);
}

/// More newcomers than there are members are powered off while they warm up.
void failed_scale_out(std::uint64_t seed) {
  shard_simulator world(seed, simulated(1 + seed % 2), 2);
  fill(world);
  world.workload = true;
  for (std::size_t i = 2; i < host_count; ++i) {
    world.start(i);
    world.hosts[i].weight = 0;
  }
  pause_up_to(world, 2000);
  for (std::size_t i = 2; i < host_count; ++i)
    power_off(world, i);
  for (int i = 0; i < 30; ++i) {
    world.run_for(100ms);
    require(first_hosts_serve_all(world, 2), "the members have stopped serving");
  }
  world.verify(loss::forbidden);
}

/// Two newcomers reach each other immediately, but the members only later, or only for a moment.
void late_links(std::uint64_t seed) {
  shard_simulator world(seed, simulated(1 + seed % 2), 3);
  world.workload = true;
  world.start(3);
  world.start(4);
  if (seed % 2 == 0) pause_up_to(world, 300);
  world.partition(0b011000);
  pause_up_to(world, 8000);
  world.heal();
  world.verify(seed % 2 == 0 ? loss::allowed : loss::forbidden);
}

/// Each host is restarted with other replicas and another lease, while hosts are isolated.
void rolling_options(std::uint64_t seed) {
  shard_simulator world(seed, simulated(1 + seed % 2), 4);
  world.workload = true;
  const unsigned replicas = seed % 2 == 0 ? 2 : 1;
  for (std::size_t i = 0; i < 4; ++i) {
    world.hosts[i].leaving = true;
    world.run_until_balanced();
    world.hosts[i].settings.replicas = replicas;
    world.hosts[i].settings.lease = seed % 4 < 2 ? 1500ms : 150ms;
    world.start(i);
    world.run_until_balanced();
    world.partition(std::uint64_t{1} << world.random.below(4));
    world.run_for(2500ms);
    world.heal();
    world.run_until_balanced();
  }
  world.verify(loss::allowed);
  // Only now has every node heard of the last assignment of a shard that it doesn't hold.
  require(world.hosts[0].node->assignments()[0].replicas.size() == replicas,
          "replicas has not changed");
}

/// A separately bootstrapped group changes ten keys and fills ten others, and then loses.
void loser_erases_changes(std::uint64_t seed) {
  shard_simulator world(seed, simulated(1 + seed % 2), 3);
  fill(world);
  world.allow_two_owners = true;
  world.partition(0b001000);
  world.hosts[3].has_seeds = false;
  world.start(3);
  for (int i = 0; i < 20; ++i) {
    const auto kind = i < 10 ? detail::operation::write : detail::operation::fill;
    world.submit_with(3,
                      {.kind = kind, .timeout_ms = 1000, .key = std::to_string(i), .body = "new"},
                      [](outcome result, auto) { require(result == outcome::done, "no group"); });
  }
  world.run_for(1s);
  world.heal();
  world.run_until_balanced();
  for (int i = 0; i < 20; ++i) {
    const auto& read = world.submit(0, std::to_string(i));
    await(
        world, 1s, [&] { return read.result.has_value(); }, "a read takes too long");
    require(read.seen.saw.value().empty() == (i < 10),
            "the erased keys differ from the written keys");
  }
}

/// Host 0 removes host 2, whose lease host 1 renews until the last moment. The clock of host 2 is
/// as slow as it may be.
void removal_during_a_lease(std::uint64_t seed) {
  auto settings = simulated(2);
  settings.lease = 1s * (1 + seed % 3);
  shard_simulator world(seed, settings, 3, shard_simulator::usual_source(), [](auto& host) {
    host.clock_rate =
        host.index == 2 ? shard_simulator::slowest_clock : shard_simulator::fastest_clock;
  });
  world.needs_leases = true;
  world.run_for(1s);
  world.gossip_works = false;  // Host 2 keeps listing host 0, and so doesn't remove it in turn.
  world.cut(0, 2);
  world.hosts[0].gossip.addresses.erase("2");
  const auto knows = [&](std::size_t index) { return world.hosts[index].node->stats().nodes == 2; };
  await(
      world, 3 * settings.lease, [&] { return knows(0); }, "the host is not removed");
  // Host 1 hears of the removal just after it has renewed the lease.
  world.hosts[0].cut_towards[1] = true;
  const detail::instant before = world.hosts[2].node->group().lease_until();
  await(
      world, 3 * settings.lease,
      [&] { return knows(1) || world.hosts[2].node->group().lease_until() > before; },
      "the lease is not renewed");
  world.hosts[0].cut_towards[1] = false;
  world.cut(1, 2);
  await(
      world, 3 * settings.lease, [&] { return first_hosts_serve_all(world, 2); },
      "the remaining nodes don't take over");
}

TEST_CASE(
    "a removed node's shards are taken over only after its lease expires, even if its clock is "
    "slow") {
  sweep(0, 6, {removal_during_a_lease});
}

TEST_CASE("crash loops and unreachable nodes never stop the healthy nodes from serving") {
  sweep(0, 2, {crash_loop, crashing_scale_out, few_links, failed_scale_out});
  sweep(1059, 1,
        {few_links});  // The bad node's gossip declares three of its four peers failed together.
}

TEST_CASE(
    "new nodes don't bootstrap a separate cache while they can't reach the existing members") {
  sweep(0, 2, {late_links});
}

TEST_CASE("a rolling restart can change the number of replicas and the lease duration") {
  sweep(0, 2, {rolling_options});
}

TEST_CASE(
    "when a partition heals, only the keys written to the discarded cache are removed from the "
    "remaining one") {
  sweep(0, 2, {loser_erases_changes});
}

TEST_CASE("the invariants hold under faulty nodes and rolling restarts, with more seeds",
          "[long]") {
  sweep(2, 20,
        {crash_loop, crashing_scale_out, few_links, failed_scale_out, late_links, rolling_options});
}

TEST_CASE("a node that has just started needs only a majority for its lease") {
  auto settings = simulated(2);
  settings.partition_timeout = 900ms;  // Less than the clock shows when the nodes start.
  shard_simulator world(1, settings, 3);
  power_off(world, 2);
  for (int i = 0; i < 8; ++i) {
    world.run_for(100ms);
    CHECK(world.hosts[0].node->group().has_lease());
  }
}

TEST_CASE(
    "in an embedded cache, the last surviving node stays available, and starts empty after "
    "partition_timeout") {
  shard_simulator world(1, simulated(3), 3, detail::entry_source::loader);
  world.removes_last_peers = false;
  fill(world);
  power_off(world, 0);
  power_off(world, 1);
  const detail::machine& survivor = *world.hosts[2].node;
  world.run_for(world.settings.partition_timeout - 100ms);
  CHECK(!survivor.stats().serving);
  CHECK(survivor.report_condition().value().available);
  CHECK(survivor.report_condition().value().settled);
  CHECK(survivor.report_condition().value().degraded);
  world.run_for(1s);
  CHECK(!survivor.report_condition().value().degraded);
  CHECK(survivor.stats().shards_owned == 8);
  CHECK(survivor.stats().serving);
  CHECK(world.hosts[2].entries.used().entries == 0);
}

TEST_CASE(
    "a node doesn't bootstrap a new cache while an incompatible cache exists, and reports why") {
  shard_simulator world(1, simulated(1), 0);
  world.start(0);
  for (int i = 0; i < 30; ++i) {
    world.hosts[0].node->group().bootstrap().saw_incompatible_group("shard_bits differs");
    const auto& write = world.submit(0, "key", "value");
    world.run_for(500ms);
    CHECK(write.result == outcome::unavailable);
    CHECK(
        world.hosts[0].node->report_condition().value().summary.starts_with("shard_bits differs"));
  }
  world.run_for(5 * world.settings.lease);  // That group has gone.
  CHECK(world.hosts[0].node->stats().serving);
}

TEST_CASE(
    "a node abandons its cache only if it is in the minority and an incompatible cache is known to "
    "exist") {
  shard_simulator world(1, simulated(1), 1);
  detail::machine& node = *world.hosts[0].node;
  const bool is_outnumbered = GENERATE(false, true);
  if (is_outnumbered) node.observe({.addresses = {"4", "5"}, .own_address = "0", .weight = 1000});
  node.group().met_incompatible_group("the version differs", false);
  CHECK(!node.group().must_rejoin());
  node.group().met_incompatible_group("shard_bits differs", true);
  CHECK(node.group().must_rejoin() == is_outnumbered);
}

TEST_CASE(
    "when the log of written keys overflows, it reports old writes by shard, and recent ones still "
    "by key") {
  detail::change_log log(4);
  for (int i = 0; i < 100'000; ++i)
    log.add(1, i == 0 ? 2 : 3, std::to_string(i));
  log.add(2, 3, "late");
  CHECK(log.after(0) == detail::key_set{{2, ""}, {3, ""}});
  CHECK(log.after(1) == detail::key_set{{3, "late"}});
  CHECK(log.after(2).empty());
}

TEST_CASE("histories stay linearizable under random moves and faults") {
  sweep(0, 6, {planned_moves, one_fault_at_a_time, many_concurrent_faults, split_brains});
}

TEST_CASE("histories stay linearizable under random moves and faults, with more seeds", "[long]") {
  sweep(6, 100, {planned_moves, one_fault_at_a_time, many_concurrent_faults, split_brains});
}

TEST_CASE("no entry is lost in a network outage during which no node served") {
  sweep(0, 6, {outage});
}

TEST_CASE("when an empty cache and a populated one merge after a split brain, no entry is lost") {
  sweep(0, 6, {scale_out});
}

TEST_CASE("no write fails while a node pauses briefly") {
  sweep(0, 6, {short_pause});
}

TEST_CASE("a third node relays the messages of two nodes that can't reach each other") {
  sweep(0, 4, {broken_link});
}

TEST_CASE(
    "if a link silently drops data, all nodes keep their caches only if messages require "
    "acknowledgments") {
  shard_simulator world(1, simulated(1), 4);
  world.indirect_probes = world.has_sidecars = true;
  world.requires_receipts = GENERATE(true, false);
  fill(world);
  world.cut(2, 3);
  world.run_for(20 * world.settings.lease);
  const auto is_reset = [](const auto& host) { return host.counters.resets != 0; };
  CHECK(std::ranges::none_of(world.hosts, is_reset) == world.requires_receipts);
}

TEST_CASE("a leaving node without connections exits early only if its entries have backups") {
  const bool has_backups = GENERATE(true, false);
  shard_simulator world(1, simulated(has_backups ? 2 : 1), 3);
  fill(world);
  world.gossip_works = false;  // Its datagrams still pass.
  world.partition(0b100);
  world.hosts[2].leaving = true;
  world.run_for(world.settings.lease);
  CHECK(world.hosts[2].node);
  world.run_for(2 * world.settings.lease);
  CHECK(world.hosts[2].node.has_value() == !has_backups);
  world.gossip_works = true;
  world.heal();
  world.verify(loss::forbidden);
}

// The simulator's node ids are random, so these two would fail for some seeds if ids decided.
TEST_CASE("if two nodes are partitioned from each other, only the older one keeps its lease") {
  shard_simulator world(GENERATE(range(1U, 9U)), simulated(2), 1);
  world.start(1);
  world.run_until_balanced();
  world.cut(0, 1);
  world.run_for(3 * world.settings.lease);
  CHECK(world.hosts[0].node->group().has_lease());
  CHECK(!world.hosts[1].node->group().has_lease());
}

TEST_CASE("when two separately bootstrapped caches of equal size merge, the older one is kept") {
  shard_simulator world(GENERATE(range(1U, 9U)), simulated(1), 1);
  world.allow_two_owners = true;
  fill(world);
  world.run_for(1s);
  world.partition(0b10);
  world.hosts[1].has_seeds = false;
  world.start(1);
  fill(world, 1);
  world.heal();
  world.run_until_balanced();
  CHECK(world.hosts[0].counters.resets == 0);
  CHECK(world.hosts[1].counters.resets == 1);
}

TEST_CASE(
    "a node whose port is blocked by a firewall is removed, although its messages still arrive") {
  sweep(0, 5, {closed_port});
}

TEST_CASE("no replaced value reappears after both sides of a partition have accepted writes") {
  sweep(0, 6, {both_sides_write});
}

TEST_CASE(
    "a majority that resumes after a long freeze doesn't serve values that others have replaced") {
  sweep(0, 5, {frozen_majority});
}

TEST_CASE("the invariants hold under outages, pauses and broken links, with more seeds", "[long]") {
  sweep(6, 30,
        {outage, scale_out, short_pause, broken_link, closed_port, both_sides_write,
         frozen_majority});
}

/// The pings that each host sends in ten lease periods.
std::vector<std::size_t> count_pings(shard_simulator& world) {
  for (auto& host : world.hosts)
    host.pings_sent = 0;
  world.run_for(10 * world.settings.lease);
  std::vector<std::size_t> counts;
  for (const auto& host : world.hosts)
    counts.push_back(host.pings_sent);
  std::ranges::sort(counts);
  return counts;
}

TEST_CASE(
    "an idle node of a large cluster sends at most one ping per lease period, and still serves") {
  const large_group_rules rules;
  shard_simulator world(1, simulated(2), host_count);
  fill(world);
  world.run_for(3s);
  CHECK(count_pings(world).back() <= 10);
  for (auto& host : world.hosts)
    CHECK((!host.node->group().has_lease() && host.node->stats().serving));

  SECTION("all nodes are healthy") {}
  SECTION("the lease delegate is frozen") {
    world.gossip_works = false;
    std::ranges::min_element(world.hosts, {}, [](auto& host) {
      return host.node->group().self();
    })->frozen = true;
  }
  auto& owner = *std::ranges::find_if(
      world.hosts, [](auto& host) { return !host.frozen && host.node->stats().shards_owned != 0; });
  std::string key = "k";
  while (world.owner_of(key) != owner.index)
    key += 'k';
  const auto& read = world.submit(owner.index, key);
  while (!read.result) {
    world.run_for(5ms);
    CHECK(owner.node->stats().serving);
  }
  CHECK(read.result == outcome::done);
}

TEST_CASE("an idle node that is isolated stops reporting that it can serve") {
  const large_group_rules rules;
  shard_simulator world(1, simulated(2), host_count);
  world.run_for(3s);
  world.gossip_works = false;
  world.partition(0b1);
  world.run_for(4 * world.settings.lease);
  CHECK(!world.hosts[0].node->stats().serving);
}

TEST_CASE(
    "in a large cluster, only one node pings all peers, and the peers keep their leases if that "
    "node freezes") {
  const large_group_rules rules;
  auto settings = simulated(2);
  settings.lease = 1s;
  shard_simulator world(GENERATE(1U, 2U), settings, host_count);
  world.needs_leases = true;
  world.run_for(2s);
  CHECK(count_pings(world)[host_count - 2] <= 10 * (4 + 1));

  auto& delegate = *std::ranges::min_element(world.hosts, {},
                                             [](auto& host) { return host.node->group().self(); });
  delegate.frozen = true;
  for (int i = 0; i < 600; ++i) {
    world.run_for(5ms);
    for (auto& host : world.hosts)
      REQUIRE((host.frozen || host.node->group().has_lease()));
  }
}

TEST_CASE(
    "a node that is alive in gossip but unreachable for cache traffic is removed after ten lease "
    "periods") {
  shard_simulator world(1, simulated(2), 4);
  world.run_for(2s);
  world.gossip_works = false;
  world.partition(0b1000);
  world.run_for(9 * world.settings.lease);
  CHECK(world.hosts[0].node->stats().nodes == 4);
  world.run_for(2 * world.settings.lease);
  CHECK(world.hosts[0].node->stats().nodes == 3);
}

TEST_CASE(
    "a node that was frozen while all its peers crashed and restarted discards its cache in favor "
    "of theirs") {
  std::optional<large_group_rules> rules;
  if (GENERATE(false, true)) rules.emplace();
  shard_simulator world(1, simulated(2), 5);
  fill(world);
  world.run_for(2s);
  world.hosts[4].frozen = true;
  for (std::size_t i = 0; i < 4; ++i) {
    world.crash(i);
    world.start(i);
  }
  world.run_for(500ms);
  world.hosts[0].node->note_first_use();
  world.run_until_balanced();
  world.heal();
  world.run_for(3s);
  CHECK(world.hosts[4].counters.resets == 1);
  CHECK(world.hosts[0].counters.resets == 0);
}

TEST_CASE("a membership update from a node that gossip hasn't announced is ignored") {
  shard_simulator world(1, simulated(1), 4);
  const detail::view before = world.hosts[0].node->group().current();

  detail::report forged{.current = before, .lease = detail::lease_state::held};
  SECTION("the report claims to be from another group") {
    forged.current.group_id = 1;
    forged.current.members.push_back({.id = 1'000'000, .name = "intruder"});
  }
  SECTION("the report claims to be from our group") {
    forged.tombstones.push_back(
        {before.members[0].id, before.round, detail::removal_state::fenced});
  }
  for (std::size_t i = 0; i < 4; ++i)
    world.hosts[i].node->receive(1'000'000, {0, forged});
  world.run_for(100ms);
  for (std::size_t i = 0; i < 4; ++i)
    CHECK(world.hosts[i].node->group().current() == before);
}

TEST_CASE("a firewalled node doesn't prevent healthy nodes from starting") {
  shard_simulator world(GENERATE(1U, 2U, 3U), simulated(2), 3);
  fill(world);
  world.hosts[3].firewalled = true;
  world.start(3);
  world.run_for(500ms);
  world.hosts[3].node->note_first_use();
  auto long_wait = 2s;
  SECTION("one node restarts in a running group") {
    world.crash(1);
    world.start(1);
  }
  SECTION("all healthy nodes restart") {
    for (std::size_t i = 0; i < 3; ++i)
      world.crash(i);
    for (std::size_t i = 0; i < 3; ++i)
      world.start(i);
    world.run_for(1s);
    world.hosts[0].node->note_first_use();
    long_wait = 11s;
  }
  world.run_for(long_wait);
  const lifering::cache_node_stats healthy = world.hosts[1].node->stats();
  CHECK(healthy.nodes == 3);
  CHECK((healthy.serving && healthy.balanced && world.hosts[1].node->group().includes_all_nodes()));
  CHECK(!world.hosts[3].node->stats().serving);
}

TEST_CASE(
    "a node that can't join the cache fails its first read after peer_timeout, and later ones "
    "immediately") {
  shard_simulator world(1, simulated(1), 2);
  world.hosts[2].firewalled = true;
  world.start(2);
  world.run_for(1s);
  const auto& first = world.submit(2, "key");
  world.run_for(190ms);
  CHECK(!first.result);
  world.run_for(30ms);
  CHECK(first.result == outcome::unavailable);
  const auto& second = world.submit(2, "key");
  world.run_for(5ms);
  CHECK(second.result == outcome::unavailable);
}

TEST_CASE(
    "an isolated standalone server keeps its entries, but serves them only once "
    "gossip has removed its peers") {
  shard_simulator world(1, simulated(3), 3, detail::entry_source::clients);
  world.removes_last_peers = world.allow_two_owners = GENERATE(false, true);
  world.submit(0, "key", "value");
  world.run_for(100ms);
  world.partition(0b001);
  world.run_for(1s);
  const auto& early = world.submit(0, "key");
  world.run_for(5ms);
  CHECK(early.result == outcome::unavailable);

  world.run_for(10s);
  const auto& late = world.submit(0, "key");
  world.run_for(5ms);
  CHECK(late.result == (world.removes_last_peers ? outcome::done : outcome::unavailable));
  CHECK(world.hosts[0].entries.used().entries == 1);
}

TEST_CASE("a shard whose keys are listed in several steps moves completely during writes") {
  shard_simulator world(1, simulated(1), 1);
  const auto key_of = [](int number) { return std::string(1000, 'k') + std::to_string(number); };
  for (int i = 0; i < 600; ++i)
    world.submit(0, key_of(i), "first");
  world.run_for(100ms);
  world.bytes_per_second = 500'000;
  world.start(1);
  for (int i = 0; i < 300; ++i) {
    world.submit(0, key_of(3 * i), i % 2 == 0 ? "" : "second");
    world.run_for(5ms);
  }
  world.run_until_balanced();
  REQUIRE(world.hosts[1].entries.used().entries > 100);
  world.bytes_per_second = 0;
  world.verify(loss::forbidden);
}

TEST_CASE("a move over slow links sends each entry once") {
  shard_simulator world(1, simulated(2), 3);
  for (int i = 0; i < 16; ++i)
    world.submit(0, std::to_string(i), std::string(100'000, 'v'));
  world.run_for(500ms);
  const std::size_t held = world.hosts[2].entries.used().entries;
  world.bytes_per_second = 200'000;  // One entry takes longer than the lease.
  world.hosts[2].leaving = true;
  world.run_for(300ms);
  world.gossip_works = false;
  world.hosts[GENERATE(0U, 1U)].frozen = true;
  world.run_for(400ms);
  world.heal();
  world.run_until_balanced();
  std::uint64_t sent = 0;
  for (const auto& host : world.hosts)
    sent += host.counters.entries_sent;
  CHECK(sent == held);
}

TEST_CASE("a node copies hundreds of small shards in one round trip") {
  auto settings = simulated(1);
  settings.shard_bits = 10;
  shard_simulator world(1, settings, 2);
  for (int key = 0; key < 500; ++key)
    world.submit(0, std::to_string(key), "value");
  world.run_for(2s);
  const std::size_t held = world.hosts[1].entries.used().entries;
  REQUIRE(held > 200);
  const lifering::cache_node_stats& counters = world.hosts[1].counters;
  world.hosts[1].leaving = true;
  for (int steps = 0; counters.entries_sent == 0 && steps < 10'000; ++steps)
    world.run_for(1us);
  CHECK(counters.entries_sent == held);
}

TEST_CASE("the hot keys of a full cache survive a rolling restart") {
  const auto replicas = GENERATE(1U, 2U, 3U);
  const bool crashes = GENERATE(false, true);
  if (crashes && replicas == 1) return;
  auto settings = simulated(replicas);
  settings.shard_bits = 6;
  shard_simulator world(1, settings, 4);
  const std::string value(shard_simulator::max_bytes / 100, 'v');
  const unsigned tenth = 4 * 100 / replicas / 10;
  const auto misses = [&] {
    for (unsigned i = 0; i < tenth; ++i)
      world.submit(0, "hot " + std::to_string(i));
    world.run_for(200ms);
    return std::count_if(world.calls.end() - tenth, world.calls.end(),
                         [&](const auto& call) { return call.seen.saw != value; });
  };
  for (unsigned i = 0; i < 16 * tenth; ++i) {
    world.submit(0, (i < tenth ? "hot " : "cold ") + std::to_string(i), value);
    if (i % tenth == 0) misses();
  }
  REQUIRE(misses() == 0);
  REQUIRE(world.hosts[0].entries.used().evictions > 0);
  for (std::size_t i = 0; i < 4; ++i) {
    if (crashes) world.crash(i);
    world.hosts[i].leaving = true;
    world.run_until_balanced();
    world.start(i);
    world.run_until_balanced();
  }
  CHECK(misses() == 0);
}

TEST_CASE("when an owner freezes, its backup serves reads after one peer_timeout") {
  shard_simulator world(1, simulated(2), 4);
  world.submit(0, "key", "value");
  world.run_for(100ms);
  const std::size_t owner = world.owner_of("key");
  const std::size_t other = (owner + 1) % 4;
  world.hosts[owner].frozen = true;
  world.gossip_works = false;

  const auto& first = world.submit(other, "key");
  world.run_for(150ms);
  CHECK(!first.result);
  world.run_for(120ms);
  CHECK(first.seen.saw == "value");

  const auto& second = world.submit(other, "key");
  const auto& write = world.submit(other, "key", "new");
  world.run_for(50ms);
  CHECK(second.seen.saw == "value");
  CHECK(std::ranges::any_of(world.hosts, [](auto& at) { return at.counters.backup_reads == 2; }));
  CHECK(!write.result);

  world.gossip_works = true;  // The owner is removed, and its successor executes the write.
  world.run_for(1s);
  CHECK(write.seen.saw == "value");
}

TEST_CASE(
    "a minority rejects requests until partition_timeout, and its later writes are lost when the "
    "partition heals") {
  shard_simulator world(1, simulated(1), 5);
  world.partition(0b00011);
  world.run_for(7900ms);
  const auto& rejected = world.submit(0, "key", "rejected");
  world.submit(4, "key", "majority");
  world.run_for(2100ms);
  CHECK(rejected.result == outcome::unavailable);

  CHECK_THROWS_WITH(world.run_for(1s), "two nodes serve one shard");
  world.allow_two_owners = true;
  world.run_for(1s);
  const auto& accepted = world.submit(0, "key", "minority");
  world.run_for(1s);
  CHECK(accepted.result == outcome::done);

  world.heal();
  CHECK_THROWS_WITH(world.verify(loss::forbidden), "a history isn't linearizable");
  CHECK(world.calls.back().seen.saw == "");  // Each side's value had been replaced on the other.
}

TEST_CASE(
    "when one of two nodes crashes, the other takes over promptly and counts the lost shards") {
  const bool has_backups = GENERATE(true, false);
  shard_simulator world(1, simulated(has_backups ? 2 : 1), 2);
  world.has_sidecars = GENERATE(false, true);
  world.submit(0, "key", "value");
  world.run_for(100ms);
  const std::size_t victim = GENERATE(0U, 1U);
  const std::size_t owned = world.hosts[victim].node->stats().shards_owned;
  world.crash(victim);
  world.run_for(1s);
  CHECK(world.owner_of("key") != host_count);
  CHECK(world.hosts[1 - victim].counters.shards_lost == (has_backups ? 0 : owned));
  world.verify(has_backups ? loss::forbidden : loss::allowed);
}

TEST_CASE(
    "a node's rejoin is delayed after its second crash, and a graceful leave resets the delay") {
  shard_simulator world(1, simulated(2), 3);
  const auto is_admitted_soon_after_a_restart = [&] {
    world.crash(2);
    world.run_for(500ms);
    world.start(2);
    world.run_for(3 * world.settings.lease);
    return world.hosts[0].node->group().current().members.size() == 3;
  };
  CHECK(is_admitted_soon_after_a_restart());
  CHECK_FALSE(is_admitted_soon_after_a_restart());
  world.run_until_balanced();
  world.hosts[2].leaving = true;
  world.run_until_balanced();
  CHECK(is_admitted_soon_after_a_restart());
}

TEST_CASE("a drained node takes over the entries when the only other node leaves") {
  shard_simulator world(1, simulated(1), 2);
  world.submit(0, "key", "value");
  world.hosts[1].weight = 0;
  world.run_for(1s);
  world.hosts[0].leaving = true;
  world.verify(loss::forbidden);
}

TEST_CASE(
    "concurrent reads of a key share requests to the owner, but each read keeps its own timeout") {
  shard_simulator world(1, simulated(1), 2, detail::entry_source::clients);
  auto& requester = world.hosts[1 - world.owner_of("key")];
  for (int i = 0; i < 100; ++i) {
    world.submit(requester.index, "key");
    if (i == 0) world.run_for(5ms);
  }
  world.run_for(200ms);
  CHECK(requester.counters.forwarded == 2);
  CHECK(requester.counters.shared_reads == 98);
  world.hosts[1 - requester.index].frozen = true;
  world.submit_with(requester.index, {.timeout_ms = 50, .key = "key"}, [](outcome, auto) {});
  const auto& with_long_timeout = world.submit(requester.index, "key");
  world.run_for(100ms);
  world.heal();
  world.run_for(200ms);
  CHECK(with_long_timeout.result == outcome::done);
}

TEST_CASE(
    "a read of many keys needs one request for each owner, unless limits or faults require more") {
  shard_simulator world(1, simulated(2), 3);
  std::size_t count = 100;
  std::size_t value_size = 10;
  std::uint64_t min_forwarded = 3;
  std::uint64_t max_forwarded = 100;
  std::function<void()> fault = [] {};
  SECTION("all keys fit into one request for each owner") {
    min_forwarded = max_forwarded = 2;
  }
  SECTION("the keys exceed the limit for one request") {
    count = 2000;
    max_forwarded = 8;
  }
  SECTION("the values exceed the limit for one response") {
    count = 16;
    value_size = 100'000;
    world.hosts[0].weight = world.hosts[2].weight = 0;
    world.run_for(500ms);
  }
  SECTION("an owner is frozen, and several backups serve its keys") {
    fault = [&] {
      world.gossip_works = false;
      world.hosts[1].frozen = true;
    };
  }
  std::vector<std::string> keys;
  const auto value_of = [&](const std::string& key) { return key + std::string(value_size, 'v'); };
  for (std::size_t i = 0; i < count; ++i) {
    keys.push_back(std::to_string(i));
    world.submit(0, keys.back(), value_of(keys.back()));
  }
  world.run_for(500ms);
  REQUIRE(all_succeeded(world));

  fault();
  const std::uint64_t before = world.hosts[0].counters.forwarded;
  world.submit_many(0, keys);
  world.run_for(400ms);
  CHECK(std::ranges::count_if(world.calls, [&](const auto& call) {
          return !call.writes && call.seen.saw == value_of(call.key);
        }) == std::ssize(keys));
  CHECK(world.hosts[0].counters.forwarded - before >= min_forwarded);
  CHECK(world.hosts[0].counters.forwarded - before <= max_forwarded);
}

TEST_CASE("a read of many keys returns partial results when it times out or its node stops") {
  auto settings = simulated(1);
  settings.peer_timeout = 1h;
  shard_simulator world(1, settings, 2);
  const std::vector<std::string> keys{"a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"};
  const auto own = std::ranges::count(keys, 0U, [&](auto& key) { return world.owner_of(key); });
  REQUIRE((own >= 2 && own + 2 <= std::ssize(keys)));
  world.hosts[1].frozen = true;
  world.gossip_works = false;
  world.submit_many(0, keys);
  world.run_for(1990ms);
  CHECK(!world.calls.front().result);
  if (GENERATE(false, true)) {
    world.hosts[0].node->end();
  } else {
    world.run_for(20ms);
  }
  CHECK(std::ranges::all_of(world.calls, [](auto& call) { return call.result.has_value(); }));
  CHECK(std::ranges::count(world.calls, outcome::done, &shard_simulator::call::result) == own);
}

/// Host 0 has 1.5 MB, and is about to give all of it to host 1.
void begin_a_large_move(shard_simulator& world) {
  world.hosts[1].weight = 0;
  world.run_for(500ms);
  for (int i = 0; i < 1500; ++i)
    world.submit(0, std::to_string(i), std::string(1000, 'v'));
  world.run_for(500ms);
  std::swap(world.hosts[0].weight, world.hosts[1].weight);
}

TEST_CASE("a shard move delays concurrent reads only briefly") {
  shard_simulator world(1, simulated(1), 2);
  world.step_time = 200us;
  begin_a_large_move(world);
  world.bytes_per_second = 20 << 20;  // The move takes 75 ms.
  detail::duration slowest{};
  for (int i = 0; world.hosts[0].entries.used().entries != 0; ++i) {
    const detail::instant began = world.now;
    const auto& read = world.submit(1, std::to_string(i));
    do {
      world.run_for(world.step_time);
    } while (!read.result);
    slowest = std::max(slowest, world.now - began);
  }
  CHECK(all_succeeded(world));
  CHECK(slowest / 1ms < 15);
}

TEST_CASE("a move keeps more entries in flight if the round-trip time is long") {
  shard_simulator world(1, simulated(1), 2);
  world.step_time = 20ms;
  begin_a_large_move(world);
  while (world.hosts[0].counters.entries_sent == 0)
    world.run_for(world.step_time);
  CHECK(world.hosts[0].counters.entries_sent > 500);
}

TEST_CASE("a request times out at its deadline, and requests over the limit fail immediately") {
  auto settings = simulated(1);
  settings.peer_timeout = 1h;
  // One value reaches the limit of bytes only in lifering-cache.
  const bool is_large =
      GENERATE(false, true) && shard_simulator::usual_source() == detail::entry_source::clients;
  if (!is_large) settings.max_requests = 1;
  shard_simulator world(1, settings, 2);
  const std::size_t owner = world.owner_of("key");
  world.hosts[owner].frozen = true;
  world.gossip_works = false;
  const std::string value(is_large ? detail::max_value_size : 1, 'v');
  const auto& waiting = world.submit(1 - owner, "key", value);
  CHECK(world.submit(1 - owner, "key", "2").result == outcome::busy);
  world.run_for(1990ms);
  CHECK(!waiting.result);
  world.run_for(20ms);
  CHECK(waiting.result == outcome::unknown);
}

TEST_CASE("large writes through one node don't delay the replication of another node's writes") {
  auto settings = simulated(2);
  settings.request_timeout = 1min;
  shard_simulator world(1, settings, 3);
  const std::size_t owner = world.owner_of("key");
  world.bytes_per_second = 2 << 20;
  for (int i = 0; i < 100; ++i)
    world.submit(owner, "key", std::string(200'000, 'v'));
  const auto& small = world.submit((owner + 1) % 3, "key", "small");
  world.run_for(3s);  // The large ones take ten seconds.
  CHECK(small.result == outcome::done);
}

TEST_CASE("large writes that wait for a frozen backup don't delay writes to other shards") {
  auto settings = simulated(2);
  settings.shard_bits = 6;
  shard_simulator world(1, settings, 4);
  const auto key_with_backup = [&](std::size_t backup) {
    const detail::replica_list wanted{world.hosts[0].node->group().self(),
                                      world.hosts[backup].node->group().self()};
    std::string key = "k";
    while (world.hosts[0].node->assignments()[detail::shard_of(key, settings)].replicas != wanted)
      key += 'k';
    return key;
  };
  world.gossip_works = false;
  world.hosts[1].frozen = true;
  for (int i = 0; i < 3; ++i)
    world.submit(0, key_with_backup(1), std::string(1 << 20, 'v'));
  const auto& healthy = world.submit(0, key_with_backup(2), "small");
  world.run_for(2 * settings.peer_timeout);
  CHECK(healthy.result == outcome::done);
}

TEST_CASE("an owner clears a shard although its backup is frozen, but doesn't report success") {
  shard_simulator world(1, simulated(2), 4);
  world.submit(0, "key", "value");
  world.run_for(100ms);
  const auto shard = detail::shard_of("key", world.settings);
  const std::size_t owner = world.owner_of("key");
  const detail::node_id backup = world.hosts[owner].node->assignments()[shard].first_backup();
  world.gossip_works = false;
  for (auto& each : world.hosts)
    each.frozen = each.node && each.node->group().self() == backup;
  world.submit(owner, "key", "unacknowledged");
  world.run_for(2 * world.settings.peer_timeout);
  REQUIRE(world.hosts[owner].node->group().unresponsive(backup));

  std::optional<outcome> cleared;
  world.submit_with(owner, {.kind = detail::operation::clear, .shard = shard, .timeout_ms = 1000},
                    [&](outcome ended, auto) { cleared = ended; });
  world.run_for(50ms);
  CHECK(cleared == outcome::unknown);
  CHECK(!world.hosts[owner].store->peek(shard, "key"));
}

TEST_CASE("a clear reaches the backups of a frozen owner, and the owner when it resumes") {
  shard_simulator world(1, simulated(GENERATE(2U, 3U)), 4);
  world.submit(0, "key", "value");
  world.run_for(100ms);
  const auto shard = detail::shard_of("key", world.settings);
  const std::size_t owner = world.owner_of("key");
  const std::size_t sender = (owner + GENERATE(1U, 2U, 3U)) % 4;
  world.gossip_works = false;
  world.hosts[owner].frozen = true;

  std::optional<outcome> cleared;
  world.submit_with(sender, {.kind = detail::operation::clear, .shard = shard, .timeout_ms = 200},
                    [&](outcome ended, auto) { cleared = ended; });
  world.run_for(400ms);
  REQUIRE(cleared);
  CHECK(cleared != outcome::done);
  for (std::size_t host = 0; host < 4; ++host)
    CHECK(world.hosts[host].store->peek(shard, "key").has_value() == (host == owner));
  world.hosts[owner].frozen = false;
  world.run_for(100ms);
  CHECK(!world.hosts[owner].store->peek(shard, "key"));
}

TEST_CASE("an owner spreads a burst of requests over several iterations of the event loop") {
  shard_simulator world(1, simulated(1), 1);
  for (int i = 0; i < 1000; ++i)
    world.submit(0, std::to_string(i), "value");
  detail::machine& node = *world.hosts[0].node;
  node.advance();
  CHECK(world.hosts[0].entries.used().entries == 256);
  CHECK(node.next_deadline() == world.now);
  world.run_for(100ms);
  CHECK(all_succeeded(world));
}

TEST_CASE("a new owner receives entries at the configured rate, however many nodes send them") {
  auto settings = simulated(1);
  settings.shard_bits = 6;
  settings.move_bytes_per_second = 2800;  // About 100 entries.
  shard_simulator world(1, settings, 3);
  for (int i = 0; i < 2000; ++i)
    world.submit(0, std::to_string(i), "value");
  world.run_for(200ms);
  world.start(3);
  world.run_for(2s);
  const lifering::cache_node_stats cold = world.hosts[3].node->stats();
  CHECK(cold.entries_received > 150);
  CHECK(cold.entries_received <= 200);
  CHECK(cold.shards_moving > 0);
  world.verify(loss::forbidden);
}

TEST_CASE("the simulator detects an entry on a node that is not one of its replicas") {
  shard_simulator world(1, simulated(1), 2);
  world.submit(0, "key", "value");
  auto& outsider = world.hosts[1 - world.owner_of("key")].entries;
  outsider.put(detail::shard_of("key", world.settings), "key", "old");
  CHECK_THROWS_WITH(world.verify(loss::allowed), "a store differs from what its node should hold");
}

TEST_CASE("the history checker rejects old values, lost writes and undone deletions") {
  const auto accepts = [](std::vector<recorded_operation> after, loss rule = loss::forbidden) {
    after.push_back({1, 2, "", "a"});
    return history_checker(std::move(after), rule).linearizable();
  };
  CHECK(accepts({{3, 9, "a", "b"}, {4, 5, "a"}, {6, 7, "b"}}));
  CHECK(!accepts({{3, 9, "a", "b"}, {4, 5, "b"}, {6, 7, "a"}}));
  CHECK(!accepts({{3, 4, "a", "b"}, {5, 6, "a"}}, loss::allowed));
  CHECK(!accepts({{3, 6, "a", "b"}, {4, 5, "a", "c"}}));
  CHECK(!accepts({{3, 4, "a", ""}, {5, 6, "a"}}));
  CHECK(!accepts({{3, 4, ""}}));
  CHECK(accepts({{3, 4, ""}}, loss::allowed));
  CHECK(!accepts({{3, 4, ""}, {5, 6, "a"}}, loss::allowed));
  // A write that timed out may take effect later, but only once.
  CHECK(accepts({{3, 4, {}, "b"}, {5, 6, "a"}, {7, 8, "b"}}));
  CHECK(accepts({{3, 4, {}, ""}, {5, 6, "", "b"}}));
  CHECK(!accepts({{3, 4, {}, ""}, {5, 6, "", "b"}, {7, 8, ""}}));
}

}  // namespace
}  // namespace lifering_test
