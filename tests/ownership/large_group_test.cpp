// Groups so large that an unaffected member's listing is outdated for a long time: what a change
// costs, and that nothing suffers from such a list.
#include "large_group.hpp"

#include <algorithm>

#include "seeds.hpp"
#include "support/catch.hpp"

namespace lifering_test::holders {
namespace large_group_test {

using process = simulator::process;

/// In a small group every poll may lead to a listing. With this, one in 16 does, as among 1,000.
const member_options like_a_thousand{.shard_bits = 5, .max_unaffected_listings = 2};
constexpr int group_size = 30;

process& member_with_shards(simulator& world) {
  auto all = world.running();
  std::erase_if(all, [](const process* each) { return each->shards.held().empty(); });
  return *all.at(world.random.below(all.size()));
}

void require_no_complaint(simulator& world) {
  for (const process* each : world.running()) {
    if (!each->shards.may_take(world.clock_of(*each))) continue;
    const std::string trouble = each->shards.trouble(world.clock_of(*each));
    if (!trouble.empty() || each->shards.is_degraded()) FAIL(each->name << ": " << trouble);
  }
}

/// The lists in a second, while one member is replaced in each second.
double lists_in_a_rollout(int members, unsigned shard_bits) {
  traced_simulator world(1);
  large_group group(world, members, {.shard_bits = shard_bits, .max_unaffected_listings = 8});
  world.start_clients(simulator::numbered("tenant-", 200), 100ms);
  for (int second = 0; second < 8; ++second) {
    group.replace_one();
    group.run_for(1s);
  }
  CHECK(group.longest_gap() <= 50ms);
  return static_cast<double>(world.stores[0].load.lists) / 8;
}

TEST_CASE("the lists for a rollout don't grow with the group", "[long]") {
  const double small = lists_in_a_rollout(16, 5);
  CHECK(small < 30);
  CHECK(lists_in_a_rollout(64, 7) < 1.5 * small);
}

TEST_CASE("the unaffected members take turns after every change, and don't fall into step") {
  traced_simulator world(1);
  large_group group(world, group_size, like_a_thousand);
  for (int change = 0; change < 2; ++change) {
    world.leave(member_with_shards(world));
    world.run_for(2s);
    for (int second = 0; second < 25; ++second) {
      world.stores[0].load = {};
      world.run_for(1s);
      CHECK(world.stores[0].load.lists < group_size / 3);
    }
  }
}

TEST_CASE("in a rollout, outdated lists fail no request and cause no complaint") {
  with_seeds(2, [](simulator& world) {
    large_group group(world, group_size, like_a_thousand);
    world.start_clients(world.jobs, 50ms);
    for (int step = 0; step < 200; ++step) {
      if (step % 10 == 0) group.replace_one();
      group.run_for(100ms);
      require_no_complaint(world);
    }
    CHECK(group.longest_gap() <= 50ms);
    CHECK(world.clients.errors == std::vector<std::string>{});
    CHECK(world.clients.longest_wait < 300ms);
    world.settle();
    // The published ring consists of those that say so.
    for (const process* each : world.running())
      CHECK(each->shards.is_in_ring());
  });
}

TEST_CASE("while a move is deferred, the requests at unaffected members cause no lists") {
  traced_simulator world(1);
  large_group group(world, group_size, like_a_thousand);
  world.application = [](handler_kind kind, const std::string&) {
    return handler_behaviour{5ms, kind != handler_kind::release};
  };
  world.holder_of("job-0")->phase = lifering::member_phase::draining;
  world.gossip_soon();
  world.run_for(25s);
  world.stores[0].load = {};
  for (process* each : world.running())
    world.request(*each, "job-0");
  world.run_for(400ms);
  CHECK(world.clients.served == group_size);
  CHECK(world.stores[0].load.lists <= 8);
}

TEST_CASE("a crash in a large group is healed in one and a half leases, and then forgotten") {
  with_seeds(3, [](simulator& world) {
    large_group group(world, group_size, like_a_thousand);
    world.start_clients(world.jobs, 200ms);
    world.kill(member_with_shards(world));
    group.run_for(500ms);
    world.clients = {};  // Gossip has told everybody by now.
    group.run_for(7s);
    CHECK(group.longest_gap() < 6s);
    CHECK(world.clients.errors == std::vector<std::string>{});
    require_no_complaint(world);
  });
}

TEST_CASE("a newcomer is watched as soon as it has shards") {
  with_seeds(3, [](simulator& world) {
    large_group group(world, group_size, like_a_thousand);
    process& newcomer = group.start();
    newcomer.claims.segments = {0};
    world.run_until([&] { return !newcomer.shards.held().empty(); });
    newcomer.reaches_store = false;  // Gossip says nothing about that.
    const auto has_record = [&](const auto& each) {
      return each.second.value.find(newcomer.name) != std::string::npos &&
             each.first != group_record_name;
    };
    CHECK(world.run_until(
              [&] { return std::ranges::none_of(world.stores[0].records, has_record); }) < 6s);
  });
}

TEST_CASE("if a leaver's notifications are lost, the others soon notify its successors") {
  with_seeds(3, [](simulator& world) {
    large_group group(world, group_size, like_a_thousand);
    process& leaver = member_with_shards(world);
    leaver.side = 1;
    world.leave(leaver);
    group.run_for(5s);
    CHECK(group.longest_gap() < 2s);
    CHECK(world.is_whole());
  });
}

TEST_CASE("a member that leaves before it has its first shard leaves none without a holder") {
  with_seeds(3, [](simulator& world) {
    large_group group(world, group_size, like_a_thousand);
    world.application = [](handler_kind, const std::string&) { return handler_behaviour{200ms}; };
    process& newcomer = group.start();
    newcomer.claims.segments = {shard_of("job-0", like_a_thousand.shard_bits)};
    newcomer.weight = *lifering::weight::from_thousandths(10);
    world.run_until([&] { return newcomer.shards.is_in_ring(); });
    group.run_for(100ms);
    REQUIRE(newcomer.shards.held().empty());
    world.leave(newcomer);
    world.run_for(150ms);
    CHECK(world.run_until([&] { return world.is_whole(); }) < 400ms);
  });
}

TEST_CASE("a member that can't list is given no shards, although no change had affected it") {
  with_seeds(3, [](simulator& world) {
    large_group group(world, group_size, like_a_thousand);
    process& leaver = member_with_shards(world);
    shard_id id = 0;
    leaver.shards.held().for_each([&](shard_id each) { id = each; });
    const std::string successor = leaver.shards.sessions().preference_list(id).at(1)->record.member;
    for (process* each : world.running())
      each->hears_lists = each->name != successor;
    world.leave(leaver);
    group.run_for(20s);
    CHECK(group.longest_gap() < 12s);
  });
}

TEST_CASE("unaffected members give way in three leases if the oldest member moves to a copy") {
  with_seeds(3, [](simulator& world) {
    process& oldest = world.start("oldest", like_a_thousand);
    oldest.claims.segments = {0};
    world.run_for(1s);
    large_group group(world, group_size, like_a_thousand);
    world.stores[1].records = world.stores[0].records;
    oldest.store = 1;
    world.tolerates_two_holders_until = duration::max();
    const auto held = [&] {
      std::size_t sum = 0;
      for (const process* each : world.running())
        sum += each->shards.held().size();
      return sum;
    };
    world.run_until([&] { return held() > 32; });
    CHECK(world.run_until([&] { return oldest.shards.held().size() == 32 && held() == 32; }) < 12s);
  });
}

// The faults are those that a group must outlast without a conflict, however large it is.
void inject_faults_into_a_rollout(simulator& world, int size, member_options options) {
  const auto any = [&](std::uint64_t bound) { return static_cast<int>(world.random.below(bound)); };
  large_group group(world, size, options);
  world.stores[0].cost = kubernetes_cost;
  world.start_clients(world.jobs, 400ms);
  const auto for_a_while = [&](auto& value, auto meanwhile) {
    const auto normal = value;
    if (normal == meanwhile) return;
    value = meanwhile;
    world.after(1ms * any(8000), [&world, &value, normal] {
      value = normal;
      world.gossip_soon();
    });
  };
  for (int replaced = 0; replaced + 4 <= group_size;) {
    for (int batch = 1 + any(4); batch > 0; --batch, ++replaced)
      group.replace_one();
    const auto all = world.running();
    process& some = *all[world.random.below(all.size())];
    const std::function<void()> faults[] = {
        [&] { world.kill(some); },
        [&] { world.freeze(some, 100ms * any(80)); },
        [&] { for_a_while(some.reaches_store, false); },
        [&] { for_a_while(some.hears_store, false); },
        [&] { for_a_while(some.hears_lists, false); },
        [&] { for_a_while(some.hears_notifications, false); },
        [&] { for_a_while(some.side, 1); },
        [&] { some.weight = 1 + any(3); },
        [&] { world.pin_some_job(some); },
        [&] { for_a_while(world.stores[0].is_down, true); },
        [&] { for_a_while(world.stores[0].latency, 1300ms); },
        [&] { for_a_while(world.stores[0].lost_percent, 30U); }};
    faults[world.random.below(std::size(faults))]();
    world.gossip_soon();
    group.run_for(std::array{5ms, 50ms, 500ms, 2000ms, 6000ms}.at(world.random.below(5)));
  }
  world.run_for(8s);
  world.settle();
  group.run_until_idle();
  group.run_for(5s);
  CHECK(world.is_whole());
  CHECK(world.clients.errors == std::vector<std::string>{});
  require_no_complaint(world);
  for (const process* each : world.running()) {
    CHECK(each->shards.is_in_ring());
    CHECK(!each->has_noticed(notice::kind::conflict));
    CHECK(!each->has_noticed(notice::kind::store_lost_writes));
  }
}

TEST_CASE("no key has two holders under random faults in a rollout of a large group", "[long]") {
  with_seeds(20, [](simulator& world) {
    inject_faults_into_a_rollout(world, group_size, like_a_thousand);
  });
}

TEST_CASE("no key has two holders under random faults in a rollout of 130", "[long]") {
  if (is_sanitized) return;  // It would take minutes, and the smaller group runs the same code.
  with_seeds(
      1, [](simulator& world) { inject_faults_into_a_rollout(world, 130, {.shard_bits = 10}); });
}

}  // namespace large_group_test
}  // namespace lifering_test::holders
