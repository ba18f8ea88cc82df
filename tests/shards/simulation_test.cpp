// Stories and random runs in the simulator. LIFERING_SEED=n replays one run, and LIFERING_RUNS=n
// sets how many there are of each kind.
#include <cstdlib>

#include "simulator.hpp"
#include "support/catch.hpp"
#include "support/sanitized.hpp"

namespace lifering_test {
namespace {

using namespace std::chrono_literals;
using detail::outcome;
constexpr std::size_t host_count = shard_simulator::host_count;

shards::options simulated(std::uint64_t replicas) {
  return {.replicas = static_cast<unsigned>(replicas),
          .shard_bits = 3,
          .request_timeout = 2s,
          .peer_timeout = 200ms,
          .lease = 300ms,
          .partition_timeout = 10s};
}

/// Half of the runs copy slowly, so that faults hit copies under way.
shards::options varied(std::uint64_t seed, std::uint64_t replicas_min) {
  auto settings = simulated(replicas_min + seed % (4 - replicas_min));
  settings.move_keys_per_second = seed / 6 % 2 * 50;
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

void planned_moves(std::uint64_t seed) {
  shard_simulator world(seed, varied(seed, 1), 3);
  world.workload = true;
  world.breaks_per_thousand = seed % 2 * 10;
  for (int i = 0; i < 12; ++i) {
    plan_a_move(world);
    pause_up_to(world, 600);
  }
  world.breaks_per_thousand = 0;
  world.verify(loss::forbidden);
  const auto failed = [](const auto& call) { return call.result != outcome::done; };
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

void cause_anything(shard_simulator& world) {
  auto& host = world.hosts[world.random.below(host_count)];
  switch (world.random.below(9)) {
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
    case 5:
      return world.heal();
    default:
      return plan_a_move(world);
  }
}

void chaos_then_calm(shard_simulator& world) {
  world.breaks_per_thousand = 5;
  for (int i = 0; i < 16; ++i) {
    cause_anything(world);
    pause_up_to(world, 1200);
  }
  world.heal();
  world.breaks_per_thousand = 0;
  world.run_for(1s);
  world.workload = false;
  world.hosts[0].node->members().allow_founding();  // In case that the whole group has died.
  world.run_until_balanced();
}

void many_faults_at_once(std::uint64_t seed) {
  shard_simulator world(seed, varied(seed, 1), 5);
  world.workload = true;
  chaos_then_calm(world);
  // If a whole majority has died, the rest carries on with older entries after partition_timeout.
  if (world.hosts[0].node->members().current().branch == 0) world.verify(loss::allowed);
}

void split_brains(std::uint64_t seed) {
  auto settings = varied(seed, 1);
  settings.partition_timeout = 600ms;
  shard_simulator world(seed, settings, 5);
  world.allow_two_owners = true;
  world.start(5);
  world.hosts[5].node->members().allow_founding();
  chaos_then_calm(world);
  world.allow_two_owners = false;
  world.workload = true;
  world.run_for(300ms);
  world.verify(loss::forbidden);
}

void sweep(std::uint64_t first, std::uint64_t runs) {
  if (is_sanitized) runs = 1 + runs / 200;
  if (const char* given = std::getenv("LIFERING_RUNS")) runs = std::stoull(given);
  if (const char* given = std::getenv("LIFERING_SEED")) {
    first = std::stoull(given);
    runs = 1;
  }
  for (std::uint64_t seed = first; seed < first + runs; ++seed) {
    INFO("LIFERING_SEED=" << seed);
    CHECK_NOTHROW(planned_moves(seed));
    CHECK_NOTHROW(one_fault_at_a_time(seed));
    CHECK_NOTHROW(many_faults_at_once(seed));
    CHECK_NOTHROW(split_brains(seed));
  }
}

TEST_CASE("histories stay linearizable under random moves and faults") {
  sweep(0, 25);
}

TEST_CASE("histories stay linearizable in two thousand more runs", "[long]") {
  sweep(25, 500);
}

TEST_CASE("a frozen owner costs one peer timeout, and its backup answers reads") {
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
  const auto& write = world.submit(other, "key", "refused");
  world.run_for(50ms);
  CHECK(second.seen.saw == "value");
  CHECK(write.result == outcome::unavailable);
}

TEST_CASE(
    "a minority refuses requests until the partition timeout, and loses when the sides meet") {
  shard_simulator world(1, simulated(1), 5);
  world.partition(0b00011);
  world.run_for(9s);
  const auto& refused = world.submit(0, "key", "refused");
  world.submit(4, "key", "majority");
  world.run_for(1s);
  CHECK(refused.result == outcome::unavailable);

  CHECK_THROWS_WITH(world.run_for(1s), "two nodes serve one shard");
  world.allow_two_owners = true;
  world.run_for(1s);
  const auto& accepted = world.submit(0, "key", "minority");
  world.run_for(1s);
  CHECK(accepted.result == outcome::done);

  world.heal();
  CHECK_THROWS_WITH(world.verify(loss::allowed), "a history isn't linearizable");
  CHECK(world.calls.back().seen.saw == "majority");
}

TEST_CASE("either of two nodes takes over at once when the other crashes") {
  shard_simulator world(1, simulated(2), 2);
  world.submit(0, "key", "value");
  world.run_for(100ms);
  world.crash(GENERATE(0U, 1U));
  world.run_for(1s);
  CHECK(world.owner_of("key") != host_count);
  world.verify(loss::forbidden);
}

TEST_CASE("a drained node takes the entries of the last other node") {
  shard_simulator world(1, simulated(1), 2);
  world.submit(0, "key", "value");
  world.hosts[1].weight = 0;
  world.run_for(1s);
  world.hosts[0].leaving = true;
  world.verify(loss::forbidden);
}

TEST_CASE("concurrent reads of a key share requests") {
  shard_simulator world(1, simulated(1), 2);
  auto& asker = world.hosts[1 - world.owner_of("key")];
  for (int i = 0; i < 100; ++i) {
    world.submit(asker.index, "key");
    if (i == 0) world.run_for(5ms);
  }
  world.run_for(200ms);
  CHECK(asker.counters.forwarded == 2);
  CHECK(asker.counters.shared_reads == 98);
}

TEST_CASE("a request ends at its deadline, and those over the limit at once") {
  auto settings = simulated(1);
  settings.peer_timeout = 1h;
  settings.requests_max = 1;
  shard_simulator world(1, settings, 2);
  const std::size_t owner = world.owner_of("key");
  world.hosts[owner].frozen = true;
  world.gossip_works = false;
  const auto& waiting = world.submit(1 - owner, "key", "1");
  CHECK(world.submit(1 - owner, "key", "2").result == outcome::busy);
  world.run_for(1990ms);
  CHECK(!waiting.result);
  world.run_for(20ms);
  CHECK(waiting.result == outcome::unknown);
}

TEST_CASE("a cold owner gets keys at the configured rate, however many send them") {
  auto settings = simulated(1);
  settings.shard_bits = 6;
  settings.move_keys_per_second = 100;
  shard_simulator world(1, settings, 3);
  for (int i = 0; i < 2000; ++i)
    world.submit(0, std::to_string(i), "value");
  world.run_for(200ms);
  world.start(3);
  world.run_for(2s);
  const shards::status cold = world.hosts[3].node->describe();
  CHECK(cold.entries_received > 150);
  CHECK(cold.entries_received <= 200);
  CHECK(cold.shards_moving > 0);
  world.verify(loss::forbidden);
}

TEST_CASE("the simulator notices an entry that is left behind") {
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
