// When nodes that have lost their majority start a new cache, with the default options. The
// simulator fails a run as soon as two nodes serve one shard.
#include <bit>

#include "simulator.hpp"
#include "support/assertions/catch.hpp"
#include "sweep.hpp"

namespace lifering_test::minority {
namespace {

using namespace std::chrono_literals;
using detail::entry_source;

constexpr auto outage_limit = 30s;

/// A cache with entries, whose first hosts run.
struct default_cache : shard_simulator {
  default_cache(std::uint64_t seed, std::size_t running, entry_source kind = entry_source::loader)
      : shard_simulator(seed, without_partition_timeout(), running, kind) {
    step_time = 10ms;
    for (std::size_t i = 0; i < running; ++i)
      submit(i, std::to_string(i), "value");
    run_for(2s);
  }

  static detail::node_settings without_partition_timeout() {
    detail::node_settings given = simulated(2);
    given.partition_timeout = lifering::cache_node_options().partition_timeout;
    return given;
  }

  /// The host stops, and nothing reports its closed port.
  void lose(std::size_t index) {
    for (std::size_t other = 0; other < host_count; ++other)
      cut(index, other);
    crash(index);
  }

  void start_and_use(std::size_t index) {
    start(index);
    hosts[index].node->note_first_use();
  }

  bool can_write(std::size_t index) {
    const call& write = submit(index, "probe", std::to_string(calls.size()));
    run_for(3s);
    return write.result == detail::outcome::done;
  }

  std::string wait_of(std::size_t index) {
    return hosts[index].node->report_condition().value().majority_wait;
  }
};

entry_source any_source() {
  return GENERATE(entry_source::loader, entry_source::clients);
}

TEST_CASE("a minority never starts a cache, however long the partition lasts") {
  const std::uint64_t minority = GENERATE(0b00001U, 0b00110U);
  default_cache world(1, 5, any_source());
  world.removes_last_peers = GENERATE(false, true);
  world.partition(minority);
  world.run_for(5min);
  const auto waiting = static_cast<std::size_t>(std::countr_zero(minority));
  CHECK_FALSE(world.can_write(waiting));
  CHECK_THAT(world.wait_of(waiting), Catch::Matchers::ContainsSubstring(R"("3" and "4")") &&
                                         Catch::Matchers::ContainsSubstring("uncordon"));
  CHECK(world.can_write(4));
  CHECK(world.wait_of(4).empty());
  world.heal();
  world.verify(loss::allowed);
}

TEST_CASE("the survivor of crashes on running hosts starts a cache after 30 s") {
  default_cache world(GENERATE(1U, 2U, 3U), 5, any_source());
  // After its lease has expired, the survivor can't rule out that the others have served meanwhile.
  world.partition(0b00001);
  world.run_for(1s);
  for (std::size_t i = 1; i < 5; ++i)
    world.crash(i);
  world.heal();
  world.run_for(outage_limit - 6s);
  CHECK_FALSE(world.can_write(0));
  world.run_for(3s);
  CHECK(world.can_write(0));
}

TEST_CASE("a new cache has none of the values that the majority replaced before it crashed") {
  default_cache world(GENERATE(1U, 2U, 3U), 3, any_source());
  constexpr int keys = 30;
  const auto write_all = [&](const std::string& value) {
    for (int key = 0; key < keys; ++key)
      world.submit(1, "key " + std::to_string(key), value + std::to_string(key));
    world.run_for(3s);
  };
  write_all("old");
  world.partition(0b001);
  world.run_for(10s);
  write_all("new");
  world.crash(1);
  world.crash(2);
  world.heal();
  world.run_for(outage_limit);
  REQUIRE(world.can_write(0));
  for (int key = 0; key < keys; ++key) {
    const auto& read = world.submit(0, "key " + std::to_string(key));
    world.run_for(100ms);
    CHECK(read.result == detail::outcome::done);
    CHECK(read.seen.saw == "");
  }
}

TEST_CASE("replacements for lost hosts start a cache only once they make a majority") {
  default_cache world(GENERATE(1U, 2U, 3U), 3, any_source());
  world.lose(1);
  world.lose(2);
  world.start_and_use(3);
  world.start_and_use(5);
  world.hosts[5].weight = 0;  // An observer is no replacement.
  world.run_for(2 * outage_limit);
  CHECK_FALSE(world.can_write(0));
  CHECK_FALSE(world.can_write(3));
  world.start_and_use(4);
  world.run_for(2s);
  CHECK(world.can_write(0));
  CHECK(world.can_write(4));
}

TEST_CASE("a member that restarts under its name at another address replaces its predecessor") {
  default_cache world(1, 3, any_source());
  world.lose(1);
  world.lose(2);
  world.hosts[3].name = "1";
  world.start_and_use(3);
  world.run_for(outage_limit + 1s);
  CHECK(world.can_write(0));
}

TEST_CASE("a member of the minority that restarts doesn't count twice") {
  default_cache world(1, 5, any_source());
  world.partition(0b100011);
  world.run_for(5s);
  world.lose(1);
  world.hosts[5].name = "1";
  world.start_and_use(5);
  world.run_for(2 * outage_limit);
  CHECK_FALSE(world.can_write(0));
}

TEST_CASE("force-leave ends the wait immediately, even if gossip has forgotten it since") {
  default_cache world(1, 5, any_source());
  for (std::size_t i = 2; i < 5; ++i)
    world.lose(i);
  world.run_for(2s);
  world.hosts[0].gossip.departed = {"2"};
  CHECK_FALSE(world.can_write(0));
  world.hosts[0].gossip.departed = {"3"};
  world.run_for(1s);
  CHECK(world.can_write(0));
  CHECK(world.can_write(1));
}

TEST_CASE("uncordon ends the wait, even while gossip still lists the lost members") {
  default_cache world(1, 3, any_source());
  world.removes_last_peers = false;
  world.lose(1);
  world.lose(2);
  CHECK_FALSE(world.can_write(0));
  world.hosts[0].node->group().override_wait();
  world.run_for(1s);
  CHECK(world.can_write(0));
}

TEST_CASE("an uncordon before a partition doesn't split the cache later") {
  default_cache world(1, 3, any_source());
  world.hosts[0].node->group().override_wait();
  world.partition(0b001);
  world.run_for(2 * outage_limit);
  CHECK_FALSE(world.can_write(0));
}

TEST_CASE("a node that is partitioned again while it rejoins starts no cache, until an uncordon") {
  default_cache world(GENERATE(1U, 2U, 3U), 3, any_source());
  world.partition(0b001);
  world.run_for(5s);
  world.heal();
  while (world.hosts[0].counters.resets == 0)
    world.run_for(world.step_time);
  world.partition(0b001);
  world.run_for(3 * outage_limit);
  CHECK_FALSE(world.can_write(0));
  CHECK_FALSE(world.wait_of(0).empty());

  world.allow_two_owners = true;
  world.hosts[0].node->group().override_wait();
  world.run_for(1s);
  CHECK(world.can_write(0));
}

TEST_CASE("a new node that is partitioned before its admission starts no cache") {
  default_cache world(1, 3, any_source());
  world.hosts[3].firewalled = true;
  world.start_and_use(3);
  world.run_for(2s);
  world.partition(0b1000);
  world.run_for(3 * outage_limit);
  CHECK_FALSE(world.can_write(3));
}

/// Partitions of any shape follow each other. Each lasts longer than 30 s, and returns after a
/// brief heal. A new shape waits for the nodes to rejoin, or they would be its newcomers.
void long_partitions(std::uint64_t seed) {
  default_cache world(seed, 3 + seed % 4,
                      seed % 2 == 0 ? entry_source::loader : entry_source::clients);
  world.removes_last_peers = seed % 3 == 0;
  std::uint64_t side = 0;
  for (int round = 0; round < 4; ++round) {
    if (round % 2 == 0) {
      world.run_until_balanced();
      side = world.random.next();
    }
    world.partition(side);
    world.workload = true;
    world.run_for(1s);
    world.workload = false;
    world.run_for(outage_limit + 10s);
    world.heal();
    world.run_for(std::chrono::milliseconds(world.random.below(1 + world.random.below(1500))));
  }
  world.verify(loss::allowed);
}

TEST_CASE("no sequence of long partitions splits the cache", "[long]") {
  sweep(0, 40, {long_partitions});
}

}  // namespace
}  // namespace lifering_test::minority
