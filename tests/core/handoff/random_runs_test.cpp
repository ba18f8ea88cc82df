// The guarantee of handoff_map under random schedules. LIFERING_SEED replays one run.
#include <algorithm>
#include <cstdlib>
#include <numeric>
#include <span>

#include "simulator.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/sanitized.hpp"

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
  world.request_everything();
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
    world.start(slot, /*has_map=*/!world.writes.allows_loss || world.random.chance(5, 6));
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

void keep_changing(simulator& world, const std::function<void()>& fault) {
  std::array<bool, slots> is_leaving{};
  const milliseconds calm = 10ms + world.up_to(400ms);
  for (int change = 0; change < 30; ++change) {
    change_gracefully(world, is_leaving);
    if (world.random.chance(1, 5)) fault();
    world.run_for(world.up_to(calm));
  }
}

void graceful_changes(simulator& world) {
  populate(world, 1 + world.random.below(4));
  keep_changing(world, [] {});
  world.settle(10s);
  world.request_everything();
  ensure(world.lost_in_leaves == 0, "a leave has reported a loss");
  ensure(world.segments_created == simulator::segments, "a segment has begun empty again");
}

void crashes(simulator& world) {
  populate(world, 2 + world.random.below(3));
  world.writes.allows_loss = true;
  keep_changing(world, [&] {
    const std::size_t slot = 1 + world.random.below(slots - 1);
    if (!world.members[slot]) return;
    if (world.random.chance(1, 4)) {
      memory_store& store = world.members[slot]->store;
      (world.random.chance(1, 2) ? store.unsavable : store.unrestorable) =
          world.random.below(simulator::keys);
      return;
    }
    world.crash(slot);
  });
  world.settle(15s);
  world.request_everything();
}

/// Ends a fault after which members may have had two copies.
void finish_heal(simulator& world) {
  world.settle(12s);
  world.writes.is_split = false;
  world.prevails = [](const process&) { return true; };
  world.request_everything();
  world.writes.forget_prevailing();
  world.prevails = [](const process&) { return false; };
  world.run_for(3s);
}

/// A member is paused, isolated or wrongly reported as failed, and the others take its keys.
void one_member_returns(simulator& world) {
  const std::size_t size = 2 + world.random.below(4);
  populate(world, size + 1);
  world.writes.allows_loss = true;
  world.crash(size);  // Lost members of old must not confuse anybody.
  world.settle(10s);
  world.run_for(3s);

  process& victim = *world.members[world.random.below(size)];
  const std::uint64_t fault = world.random.below(size == 2 ? 1 : 3);
  const instant end = world.now + (fault == 2 ? 0ms : 1s + world.up_to(7s));
  const bool misses_accusation = fault != 2 && world.random.chance(1, 3);
  world.writes.is_split = fault != 0;
  victim.side = 1;
  if (fault == 0) victim.paused_until = end;
  for (std::size_t peer = 0; fault == 1 && peer < size; ++peer) {
    if (peer != victim.slot)
      world.cut_until[peer][victim.slot] = world.cut_until[victim.slot][peer] = end;
  }
  if (fault == 2) world.report_failed(victim.slot);
  world.prevails = [&](const process& each) {
    return each.side == 0 || fault == 0 || each.alarmed_at != instant{};
  };
  while (world.now < end) {
    world.run_for(std::min<milliseconds>(500ms, end - world.now));
    if (world.random.chance(1, 4)) world.request_everything();
  }
  if (misses_accusation) world.update(victim.slot, member_phase::serving, 0);
  finish_heal(world);
}

/// Two or three sides serve on their own, and the links come back one by one.
void partitions(simulator& world) {
  const std::size_t size = 4 + world.random.below(slots - 3);
  populate(world, size);
  world.writes.allows_loss = true;
  world.run_for(3s);
  for (int round = 0; round < 2; ++round) {
    const std::size_t side_count = size == slots && world.random.chance(1, 2) ? 3 : 2;
    std::vector<std::size_t> order(size);
    std::iota(order.begin(), order.end(), 0);
    world.random.shuffle(std::span(order));
    std::vector<std::vector<std::string>> names(side_count);
    for (std::size_t i = 0; i < size; ++i) {
      const std::size_t side = i < 2 * side_count ? i / 2 : world.random.below(side_count);
      world.members[order[i]]->side = static_cast<int>(side);
      world.members[order[i]]->alarmed_at = {};
      names[side].push_back(simulator::name_of(order[i]));
    }
    const auto rank = [](const auto& side) {
      return std::pair(slots - side.size(), detail::side_of(side));
    };
    const auto winner = std::ranges::min_element(names, {}, rank) - names.begin();

    const instant end = world.now + 8s + world.up_to(4s);
    const milliseconds spread = world.up_to(1500ms);
    for (std::size_t one = 0; one < size; ++one) {
      for (std::size_t other = 0; other < one; ++other) {
        if (world.members[one]->side != world.members[other]->side)
          world.cut_until[one][other] = world.cut_until[other][one] = end + world.up_to(spread);
      }
    }
    world.writes.is_split = true;
    world.run_for(7s);
    world.prevails = [&, side_count](const process& each) {
      return each.side == winner || (side_count == 2 && each.alarmed_at != instant{});
    };
    if (world.random.chance(1, 3)) change_weight(world, world.random.below(size));
    if (world.random.chance(3, 4)) world.request_everything();
    world.run_for(end - world.now);
    finish_heal(world);
  }
}

void blocked_link(simulator& world) {
  const std::size_t size = 2 + world.random.below(3);
  populate(world, size);
  world.writes.allows_loss = true;
  auto& blocks = world.random.chance(1, 2) ? world.blocks_tcp : world.blocks_queries;
  blocks[0][1] = blocks[1][0] = true;
  change_weight(world, 0);
  world.settle(25s);
  world.request_everything();
  blocks = {};
  change_weight(world, 0);
  world.settle(5s);
  world.request_everything();
}

/// Faults overlap, so only the end is checked.
void all_at_once(simulator& world) {
  populate(world, 3 + world.random.below(4));
  world.writes.allows_loss = true;
  world.checks_writes = false;
  instant end = world.now;
  keep_changing(world, [&] {
    const std::size_t slot = 1 + world.random.below(slots - 1);
    const instant until = world.now + world.up_to(6s);
    const std::uint64_t fault = world.random.below(4);
    if (!world.members[slot]) return;
    if (fault == 0) world.crash(slot);
    if (fault == 1) world.report_failed(slot);
    if (fault == 2) world.members[slot]->paused_until = until;
    for (std::size_t peer = 0; fault == 3 && peer < slots; ++peer) {
      if (peer != slot && world.random.chance(2, 3))
        world.cut_until[peer][slot] = world.cut_until[slot][peer] = until;
    }
    end = std::max(end, until);
  });
  world.run_for(std::max(end - world.now, 0ms));
  world.settle(20s);
}

void sweep(std::uint64_t first, std::uint64_t runs) {
  constexpr std::array kinds{graceful_changes, graceful_changes,   graceful_changes,   crashes,
                             crashes,          one_member_returns, one_member_returns, partitions,
                             blocked_link,     all_at_once};
  if (is_sanitized) runs = 10 + runs / 100;
  if (const char* given = std::getenv("LIFERING_RUNS")) runs = std::stoull(given);
  if (const char* given = std::getenv("LIFERING_SEED")) {
    first = std::stoull(given);
    runs = 1;
  }
  for (std::uint64_t seed = first; seed < first + runs; ++seed) {
    INFO("LIFERING_SEED=" << seed);
    simulator world(seed);
    CHECK_NOTHROW(kinds[seed % kinds.size()](world));
  }
}

TEST_CASE("objects follow their keys, and every loss is reported, under random schedules") {
  sweep(0, 500);
}

TEST_CASE("the guarantee of the handoff holds in 20,000 random runs", "[long]") {
  sweep(500, 19'500);
}

TEST_CASE("the checker rejects an outdated object, a silent loss, and a copy that should lose") {
  history writes;
  const std::size_t first = writes.write({.key = 1, .found = 0, .at = 1s, .lost_at = 0s});
  writes.write({.key = 1, .found = first, .at = 2s, .lost_at = 0s, .must_prevail = true});
  CHECK_THROWS(writes.write({.key = 1, .found = first, .at = 3s, .lost_at = 3s}));
  writes.allows_loss = true;
  CHECK_THROWS(writes.write({.key = 1, .found = 0, .at = 3s, .lost_at = 1s}));
  CHECK_THROWS(
      writes.write({.key = 1, .found = first, .at = 3s, .lost_at = 3s, .must_prevail = true}));
  CHECK_NOTHROW(writes.write({.key = 1, .found = 0, .at = 3s, .lost_at = 3s}));
}

}  // namespace
}  // namespace lifering_test::handoff::random_runs
