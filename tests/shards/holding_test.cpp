// The keeper and an exclusive group in the simulator, which checks at every step that no two nodes
// hold one key. LIFERING_SEED=n replays one run, and LIFERING_RUNS=n sets how many there are.
#include "sweep.hpp"

namespace lifering_test {
namespace holding {
namespace {

using namespace std::chrono_literals;

shards::options with_lease(std::chrono::milliseconds lease = 320ms) {
  return {.shard_bits = 3, .peer_timeout = 200ms, .lease = lease, .partition_timeout = 6 * lease};
}

void wait_up_to(shard_simulator& world, std::uint64_t milliseconds) {
  world.run_for(
      std::chrono::milliseconds(world.random.below(1 + world.random.below(milliseconds))));
}

/// The running host on which the job has been acquired and is valid, or null.
shard_simulator::host* job_holder(shard_simulator& world) {
  for (auto& each : world.hosts) {
    if (!each.node || each.frozen) continue;
    const auto job = each.holder->keys.find("job");
    if (job != each.holder->keys.end() && !job->second.runs_until &&
        job->second.held->valid(world.now))
      return &each;
  }
  return nullptr;
}

/// Runs until a host other than `former` has the job, and returns how long that took.
detail::duration await_job(shard_simulator& world, const shard_simulator::host* former = nullptr) {
  const auto began = world.now;
  while (job_holder(world) == nullptr || job_holder(world) == former) {
    if (world.now > began + 20s) throw std::logic_error("nobody acquires the job");
    world.run_for(5ms);
  }
  return world.now - began;
}

void expect_no_loss(shard_simulator& world) {
  for (auto& each : world.hosts) {
    if (each.holder && each.holder->keeper.count().lost != 0)
      throw std::logic_error("a key was lost without a fault");
  }
}

void move_at_random(shard_simulator& world) {
  world.workload = true;
  for (int i = 0; i < 10; ++i) {
    expect_no_loss(world);
    auto& host = world.hosts[1 + world.random.below(shard_simulator::host_count - 1)];
    if (!host.node) {
      world.start(host.index);
      host.node->members().allow_founding(false);  // Enough newcomers could found a second group.
    } else {
      host.leaving = host.leaving || world.random.chance(1, 2);
      host.weight = static_cast<std::uint32_t>(1000 * world.random.below(4));
    }
    wait_up_to(world, 700);
  }
  world.run_until_balanced();
  await_job(world);
  expect_no_loss(world);
}

void planned_moves_with_slow_handlers(std::uint64_t seed) {
  shard_simulator world(seed, with_lease(1280ms), 1 + seed % 3,
                        holder_rules{.limits = {5s, seed % 2 * 100ms}, .handler_time_max = 400ms});
  move_at_random(world);
}

void cause_a_fault(shard_simulator& world) {
  auto& host = world.hosts[world.random.below(world.founders)];
  const std::size_t other = world.random.below(world.founders);
  switch (world.random.below(12)) {
    case 0:
      return world.crash(host.index);
    case 1:
      world.crash(host.index);
      return world.start(host.index);
    case 2:
      host.frozen = !host.frozen;
      return;
    case 3:
    case 4:
      return world.partition(world.random.next());
    case 5:
      host.cut_towards[other] = true;
      return;
    case 6:
      return world.cut(host.index, other);
    case 7:
    case 8:
      return world.heal();
    default:
      if (!host.node) return world.start(host.index);
      host.leaving = host.leaving || world.random.chance(1, 2);
      host.weight = static_cast<std::uint32_t>(1000 * (1 + world.random.below(3)));
  }
}

/// Handlers and guards outlast both the lease and the release's deadline, and some fail.
void any_faults_with_slow_handlers(std::uint64_t seed) {
  shard_simulator world(seed, with_lease(), 2 + seed % 5,
                        holder_rules{.limits = {300ms, seed % 2 * 200ms},
                                     .handler_time_max = seed % 3 == 0 ? 20ms : 600ms,
                                     .guard_time_max = seed % 7 < 2 ? 500ms : 20ms,
                                     .failures_per_hundred = 5});
  world.workload = true;
  world.indirect_probes = world.random.chance(1, 2);
  world.cuts_reject = world.random.chance(1, 2);
  world.take_all_when_isolated = world.random.chance(1, 2);
  world.breaks_per_thousand = 5;
  for (int i = 0; i < 14; ++i) {
    cause_a_fault(world);
    wait_up_to(world, 1500);
  }
  world.heal();
  world.breaks_per_thousand = 0;
  world.workload = false;
  // Once all processes run and reach each other, the group must recover without an operator.
  for (int i = 0; i < 10; ++i) {
    for (std::size_t index = 0; index < world.founders; ++index) {
      if (!world.hosts[index].node) world.start(index);
    }
    world.run_for(200ms);
  }
  world.run_until_balanced();
  await_job(world);
}

TEST_CASE("a planned move releases a key before it is acquired, and loses none") {
  sweep(0, 6, {planned_moves_with_slow_handlers});
}

TEST_CASE("no key has two holders under random faults") {
  sweep(0, 10, {any_faults_with_slow_handlers});
}

TEST_CASE("no key has two holders in three thousand more runs", "[long]") {
  sweep(15, 750, {planned_moves_with_slow_handlers, any_faults_with_slow_handlers});
}

TEST_CASE("the simulator notices two holders") {
  shard_simulator world(1, with_lease(), 3, holder_rules{.handler_time_max = 400ms});
  await_job(world);
  SECTION("if a move doesn't wait for the releases") {
    world.holders->waits_for_releases = false;
    CHECK_THROWS_WITH(move_at_random(world), "two nodes hold one key");
  }
  SECTION("if a minority is forced to go on while the majority lives") {
    const std::size_t outsider = (job_holder(world)->index + 1) % 3;
    world.partition(1U << outsider);
    world.run_for(10s);
    world.hosts[outsider].node->members().force_quorum();
    CHECK_THROWS_WITH(world.run_for(1s), "two nodes hold one key");
  }
}

TEST_CASE("a firewall that rejects gives two holders only if closed ports are trusted") {
  const bool trusts = GENERATE(false, true);
  shard_simulator world(1, with_lease(1280ms), 2, holder_rules{.trusts_refusals = trusts});
  world.run_for(1s);
  world.cuts_reject = true;
  world.partition(1);
  world.breaks_per_thousand = 1000;
  if (trusts) {
    CHECK_THROWS_WITH(world.run_for(10s), "two nodes hold one key");
  } else {
    CHECK_NOTHROW(world.run_for(10s));
  }
}

TEST_CASE("the keys of a failed node are acquired again soon after its lease") {
  shard_simulator world(GENERATE(1U, 2U, 3U), with_lease(2400ms), 4, holder_rules{});
  world.run_for(3s);
  auto* victim = job_holder(world);
  REQUIRE(victim != nullptr);
  auto limit = 3300ms;
  SECTION("killed") {
    world.crash(victim->index);
    limit = 2800ms;
  }
  SECTION("frozen") {
    victim->frozen = true;
  }
  SECTION("cut off") {
    world.partition(1U << victim->index);
  }
  const auto gap = await_job(world, victim);
  CHECK(gap > 1900ms);
  CHECK(gap < limit);
}

TEST_CASE("exactly one half of a group goes on, however long the partition lasts") {
  shard_simulator world(GENERATE(1U, 2U), with_lease(), 4, holder_rules{});
  world.workload = true;
  world.partition(0b0011);
  world.run_for(20s);
  const auto holds = [&](std::size_t index) { return !world.hosts[index].holder->keys.empty(); };
  CHECK((holds(0) || holds(1)) != (holds(2) || holds(3)));
  CHECK(job_holder(world) != nullptr);
}

TEST_CASE("a node that has lost its majority waits for it, or for the operator") {
  shard_simulator world(1, with_lease(), 3, holder_rules{});
  world.crash(1);
  world.crash(2);
  world.run_for(1s);
  world.start(1);
  world.run_for(10s);
  CHECK(job_holder(world) == nullptr);
  SECTION("all its processes are restarted") {
    world.start(2);
  }
  SECTION("it is forced to go on") {
    world.hosts[GENERATE(0U, 1U)].node->members().force_quorum();
  }
  CHECK(await_job(world) < 2s);
}

TEST_CASE("a forced quorum outlasts the old lease, but not a majority's answer") {
  shard_simulator world(1, with_lease(), 3, holder_rules{});
  world.hosts[0].node->members().force_quorum();
  const bool majority_answers = GENERATE(false, true);
  if (majority_answers) world.run_for(300ms);
  world.crash(1);
  world.crash(2);
  world.run_for(3s);
  CHECK((job_holder(world) == nullptr) == majority_answers);
}

TEST_CASE("a release that hangs delays its shard until the deadline") {
  shard_simulator world(1, with_lease(), 3, holder_rules{.limits = {1s, {}}});
  await_job(world);
  auto* former = job_holder(world);
  former->weight = 0;
  while (!former->holder->keys.at("job").runs_until)
    world.run_for(5ms);
  former->holder->keys.at("job").runs_until = detail::instant::max();
  world.run_for(900ms);
  CHECK(former->node->describe().shards_owned == 1);
  CHECK(former->node->shards().waiting_for() == std::vector{std::to_string(former->index)});
  CHECK(job_holder(world) == nullptr);
  CHECK(await_job(world) < 300ms);
}

TEST_CASE("a request that can't wait still makes its key active") {
  shard_simulator world(1, with_lease(), 1, holder_rules{});
  simulated_holder& holder = *world.hosts[0].holder;
  holder.keeper.enter(0, "key", world.now);
  world.run_for(200ms);
  CHECK(holder.refused == 1);
  CHECK(holder.keys.contains("key"));
}

TEST_CASE("an idle key is released, and a key that is kept active is not") {
  shard_simulator world(1, with_lease(), 1, holder_rules{.limits = {5s, 1s}});
  simulated_holder& holder = *world.hosts[0].holder;
  holder.request("key");
  world.run_for(990ms);
  CHECK(holder.keys.size() == 2);
  world.run_for(600ms);
  CHECK(holder.keys.size() == 1);
  holder.keeper.deactivate("job", world.now);
  world.run_for(200ms);
  CHECK(holder.keys.empty());
  CHECK(holder.keeper.count().released == 2);
}

}  // namespace
}  // namespace holding
}  // namespace lifering_test
