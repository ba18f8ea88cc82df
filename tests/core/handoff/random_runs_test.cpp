// The guarantee of handoff_map under random schedules. LIFERING_SEED replays one run.
#include <algorithm>
#include <numeric>
#include <span>

#include "simulator.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/assertions/seed_range.hpp"

namespace lifering_test::handoff::random_runs {
namespace {

using namespace std::chrono_literals;
using process = simulator::process;
constexpr std::size_t slots = simulator::slots;

void populate(simulator& world, std::size_t size) {
  for (std::size_t slot = 0; slot < size; ++slot) {
    world.start(slot);
    world.update(slot, member_phase::serving, 0);
    world.run_for(slot == 0 ? 200ms : world.up_to(100ms));
  }
  world.settle(10s);
  world.request_everything(/*must_write=*/true);
  world.settle(2s);
}

void permit_any_loss(simulator& world) {
  world.writes.allows_loss = world.writes.allows_lost_commits = true;
  world.writes.guards_erasures = false;
}

void choose_zones(simulator& world) {
  world.zones = world.random.chance(1, 3) ? 2 + world.random.below(2) : 0;
}

void change_weight(simulator& world, std::size_t slot) {
  if (!world.members[slot] || world.now < world.members[slot]->paused_until) return;
  const simulator::record& own = world.members[slot]->known[slot];
  world.update(slot, own.phase, (own.weight + 1) % 2);
}

/// Member 0 always serves, so that the state has somewhere to go.
void change_gracefully(simulator& world, std::array<bool, slots>& is_leaving) {
  const std::size_t slot = world.random.below(slots);
  if (!world.members[slot]) {
    is_leaving[slot] = false;
    world.start(slot, /*has_map=*/world.checks_writes || world.random.chance(5, 6));
    if (world.random.chance(1, 2)) world.update(slot, member_phase::serving, 0);
    return;
  }
  if (is_leaving[slot]) return;
  is_leaving[slot] = slot != 0 && world.random.chance(1, 6);
  if (is_leaving[slot]) return world.leave(slot);
  const simulator::record before = world.members[slot]->known[slot];
  if (slot == 0 || world.random.chance(1, 2)) {
    change_weight(world, slot);
  } else {
    const bool serves = before.phase == member_phase::serving;
    world.update(slot, serves ? member_phase::draining : member_phase::serving, before.weight);
  }
  if (world.random.chance(1, 2)) return;
  world.run_for(world.up_to(20ms));
  if (world.members[slot])
    world.update(slot, slot == 0 ? member_phase::serving : before.phase, before.weight);
}

void keep_changing(simulator& world, int changes, const std::function<void()>& fault) {
  std::array<bool, slots> is_leaving{};
  const milliseconds calm = 10ms + world.up_to(400ms);
  for (int change = 0; change < changes; ++change) {
    change_gracefully(world, is_leaving);
    if (world.random.chance(1, 5)) fault();
    world.run_for(world.up_to(calm));
  }
}

void graceful_changes(simulator& world) {
  choose_zones(world);
  const std::uint64_t share = world.random.chance(2, 3) ? 4 : world.random.below(3);
  world.has_backups = [&world, share] { return world.random.chance(share, 4); };
  populate(world, 1 + world.random.below(4));
  keep_changing(world, 25, [] {});
  world.settle(10s);
  world.request_everything();
  ensure(world.lost_in_leaves == 0, "a leave has reported a loss");
  ensure(world.segments_created == simulator::segments, "a segment has begun empty again");
  ensure(world.segments_promoted == 0, "a backup has replaced a copy that exists");
}

/// Members come and go, and one of them crashes at any moment.
void one_crash(simulator& world) {
  choose_zones(world);
  populate(world, 2 + world.random.below(3));
  world.writes.allows_loss = true;
  for (int round = 0; round < 2; ++round) {
    bool has_crashed = false;
    keep_changing(world, 10, [&] {
      const std::size_t slot = 1 + world.random.below(slots - 1);
      if (!world.members[slot]) return;
      std::exchange(has_crashed, true) ? world.break_connection(slot) : world.crash(slot);
    });
    world.settle(12s);
    world.request_everything();
  }
}

void many_crashes(simulator& world) {
  const bool has_backups = world.random.chance(2, 3);
  world.has_backups = [has_backups] { return has_backups; };
  populate(world, 2 + world.random.below(3));
  permit_any_loss(world);
  keep_changing(world, 25, [&] {
    const std::size_t slot = 1 + world.random.below(slots - 1);
    if (!world.members[slot]) return;
    if (!world.random.chance(1, 4)) return world.crash(slot);
    memory_store& store = world.members[slot]->store;
    (world.random.chance(1, 2) ? store.unsavable : store.unrestorable) =
        world.random.below(simulator::keys);
  });
  world.settle(20s);
  world.request_everything();
}

/// Begins a fault after which members may have two copies. Only one side changes each even key.
void begin_split(simulator& world, milliseconds calm = 0s) {
  world.writes.allows_loss = world.writes.is_split = true;
  world.run_for(250ms);  // Ends the locks.
  world.request_everything(/*must_write=*/true);
  for (std::size_t key = 0; key < simulator::keys; key += 2)
    world.writes.guard(key, true);
  world.run_for(calm);
}

void finish_heal(simulator& world) {
  world.writes.allows_blind_erasures = false;
  world.settle(12s);
  world.writes.is_split = false;
  world.request_everything();
  for (std::size_t key = 0; key < simulator::keys; ++key)
    world.writes.guard(key, false);
  for (const simulator::member& each : world.members) {
    if (each) each->side = 0, each->alarmed_at = {};
  }
}

void keep_requesting(simulator& world, instant end) {
  while (world.now < end) {
    world.run_for(std::min<milliseconds>(world.up_to(1s), end - world.now));
    if (world.random.chance(1, 4)) world.request_everything();
  }
}

/// A member or a zone is paused, cut off or wrongly reported as failed, and the others take its
/// keys.
void one_member_returns(simulator& world) {
  enum class fault : std::uint8_t { pause, cut, deaf, mute, accused };
  const bool hits_zone = world.random.chance(1, 4);
  world.zones = hits_zone ? 3 : 0;
  const std::size_t size = hits_zone ? 4 + world.random.below(3) : 2 + world.random.below(4);
  populate(world, size + (hits_zone ? 0 : 1));
  if (!hits_zone) {
    world.writes.allows_loss = true;
    world.crash(size);  // Lost members of old must not confuse anybody.
    world.settle(10s);
  }
  begin_split(world);
  const std::size_t victim = world.random.below(size);
  const auto is_hit = [&](std::size_t slot) {
    return hits_zone ? slot % 3 == victim % 3 : slot == victim;
  };
  const auto kind = static_cast<fault>(world.random.below(hits_zone || size == 2 ? 4 : 5));
  const instant end = world.now + (kind == fault::accused ? 0ms : 1s + world.up_to(7s));
  for (std::size_t slot = 0; slot < size; ++slot) {
    if (!is_hit(slot)) continue;
    world.members[slot]->side = 1;
    if (kind == fault::pause) world.members[slot]->paused_until = end;
    if (kind == fault::accused) world.report_failed(slot);
    for (std::size_t peer = 0; peer < size; ++peer) {
      if (!is_hit(peer) && (kind == fault::cut || kind == fault::deaf))
        world.cut_until[peer][slot] = end;
      if (!is_hit(peer) && (kind == fault::cut || kind == fault::mute))
        world.cut_until[slot][peer] = end;
    }
  }
  keep_requesting(world, end);
  // It may never hear of its failure then.
  if (kind != fault::accused && world.random.chance(1, 3))
    world.update(victim, member_phase::serving, 0);
  finish_heal(world);
}

void zone_crashes(simulator& world) {
  world.zones = 2 + world.random.below(2);
  populate(world, 4 + world.random.below(4));
  world.writes.allows_loss = true;
  if (world.random.chance(1, 2)) change_weight(world, world.random.below(slots));
  keep_requesting(world, world.now + world.up_to(300ms));
  for (std::size_t slot = 1; slot < slots; slot += world.zones) {
    if (world.members[slot]) world.crash(slot);
  }
  world.settle(10s);
  world.request_everything();
}

/// Two or three sides serve on their own, and the links come back one by one.
void partitions(simulator& world) {
  const bool has_backups = world.random.chance(3, 4);
  world.has_backups = [has_backups] { return has_backups; };
  const std::size_t size = 4 + world.random.below(slots - 3);
  populate(world, size);
  world.writes.allows_lost_commits = true;
  for (int round = 0; round < 2; ++round) {
    const bool is_calm = world.random.chance(1, 2);
    begin_split(world, is_calm ? 2s : 0s);
    const std::size_t side_count = size == slots && world.random.chance(1, 2) ? 3 : 2;
    std::vector<std::size_t> order(size);
    std::iota(order.begin(), order.end(), 0);
    world.random.shuffle(std::span(order));
    for (std::size_t i = 0; i < size; ++i)
      world.members[order[i]]->side =
          1 + static_cast<int>(i < 2 * side_count ? i / 2 : world.random.below(side_count));
    const instant end = world.now + 7s + world.up_to(2s);
    const milliseconds spread = world.up_to(1500ms);
    for (std::size_t one = 0; one < size; ++one) {
      for (std::size_t other = 0; other < one; ++other) {
        if (world.members[one]->side != world.members[other]->side)
          world.cut_until[one][other] = world.cut_until[other][one] = end + world.up_to(spread);
      }
    }
    world.run_for(5s);
    if (world.random.chance(1, 3)) change_weight(world, world.random.below(size));
    world.writes.allows_blind_erasures = has_backups && is_calm;
    keep_requesting(world, end - 1s);
    world.writes.allows_blind_erasures = false;
    world.run_for(1s);
    finish_heal(world);
  }
}

void blocked_link(simulator& world) {
  const std::size_t size = 2 + world.random.below(3);
  populate(world, size);
  permit_any_loss(world);
  auto& blocks = world.random.chance(1, 2) ? world.blocks_tcp : world.blocks_queries;
  blocks[0][1] = blocks[1][0] = true;
  change_weight(world, 0);
  world.run_for(35s);
  for (std::uint32_t segment = 0; segment < simulator::segments; ++segment) {
    ensure(std::ranges::any_of(
               world.members,
               [=](const auto& each) { return each && each->store.gates[segment].is_open; }),
           "a segment waits forever for a member that it can't reach");
  }
  world.request_everything();
  blocks = {};
  change_weight(world, 0);
  world.settle(20s);
  world.request_everything();
}

/// Faults overlap, so only the end is checked.
void everything(simulator& world) {
  choose_zones(world);
  world.has_backups = [&world] { return world.random.chance(9, 10); };
  populate(world, 3 + world.random.below(4));
  world.writes.allows_loss = true;
  world.checks_writes = false;
  instant end = world.now;
  keep_changing(world, 25, [&] {
    const std::size_t slot = 1 + world.random.below(slots - 1);
    const instant until = world.now + world.up_to(6s);
    const std::uint64_t fault = world.random.below(5);
    if (!world.members[slot]) return;
    if (fault == 0) world.crash(slot);
    if (fault == 1) world.report_failed(slot);
    if (fault == 2) world.members[slot]->paused_until = until;
    if (fault == 3) world.break_connection(slot);
    for (std::size_t peer = 0; fault == 4 && peer < slots; ++peer) {
      if (peer != slot && world.random.chance(2, 3))
        world.cut_until[peer][slot] = world.cut_until[slot][peer] = until;
    }
    end = std::max(end, until);
  });
  world.run_for(std::max(end - world.now, 0ms));
  world.settle(20s);
}

void sweep(std::uint64_t first, std::uint64_t runs) {
  constexpr std::array kinds{graceful_changes, graceful_changes,   one_crash,          one_crash,
                             many_crashes,     one_member_returns, one_member_returns, zone_crashes,
                             partitions,       everything};
  if (is_sanitized) runs = 10 + runs / 400;
  const auto seeds = seed_range(first, runs);
  std::uint64_t commits = 0;
  for (const std::uint64_t seed : seeds) {
    INFO("LIFERING_SEED=" << seed);
    simulator world(seed);
    CHECK_NOTHROW((seed % 50 == 7 ? blocked_link : kinds[seed % kinds.size()])(world));
    commits += world.commits;
  }
  CHECK(commits >= 10 * (seeds.size() - 1));
}

TEST_CASE("objects follow their keys, and every loss is reported, under random schedules") {
  sweep(0, 200);
}

TEST_CASE("the guarantee of the handoff holds in 20,000 random runs", "[long]") {
  sweep(200, 19'800);
}

TEST_CASE("the checker rejects each kind of violation") {
  history writes;
  const auto lock = [](std::size_t found, instant lost_at = 9s) {
    return history::lock{1, found, 2s, lost_at};
  };
  const auto write = [&](std::size_t found, bool erases = false) {
    return writes.write(lock(found), writes.read(lock(found)), erases);
  };
  const std::size_t first = write(0);
  const std::size_t second = write(first);
  CHECK_THROWS_WITH(writes.read(lock(first)), "a lock has found an outdated object");
  writes.allows_loss = true;
  CHECK_THROWS_WITH(writes.read(lock(first, 1s)), "a loss is not reported");
  const std::size_t rival = write(first);
  writes.commit(1, second);
  CHECK_THROWS_WITH(writes.read(lock(0)), "a committed change is undone");
  CHECK_THROWS_WITH(writes.commit(1, rival), "two commits contradict each other");
  writes.allows_lost_commits = true;
  writes.commit(1, write(second, /*erases=*/true));
  CHECK_THROWS_WITH(writes.read(lock(rival)), "an erased object has returned");
  write(0);
  writes.guard(1, true);
  CHECK_THROWS_WITH(writes.read(lock(0)), "a change that only one side has made is lost");
}

}  // namespace
}  // namespace lifering_test::handoff::random_runs
