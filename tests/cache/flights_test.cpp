// The cache's rules for loads, in the simulator.
#include "cache/shards/sweep.hpp"
#include "simulated_cache.hpp"
#include "support/catch.hpp"

namespace lifering_test::flights_test {
namespace {

using namespace std::chrono_literals;

lifering::cache_node_options with_replicas(std::uint64_t replicas) {
  return {.replicas = static_cast<unsigned>(replicas),
          .shard_bits = 3,
          .request_timeout = 2s,
          .peer_timeout = 200ms,
          .lease = 300ms,
          .partition_timeout = 1min};
}

/// Asks for the key on each of three hosts, and returns what they have after that time.
std::string ask_all(simulated_cache& cache, detail::duration time) {
  const std::array calls{cache.get(0, "key"), cache.get(1, "key"), cache.get(2, "key")};
  cache.world.run_for(time);
  std::string text;
  for (const auto& each : calls)
    text += !each->got ? "waits " : *each->got ? each->got->value.substr(0, 2) : "fails ";
  return text;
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
      const std::string key = std::to_string(world.random.below(4));
      if (host.node && !host.frozen)
        world.random.chance(1, 12) ? cache.change(host.index, key)
                                   : void(cache.get(host.index, key));
      world.run_for(5ms);
    }
  };
  for (int turn = 0; turn < 5; ++turn) {
    cache.load_time = std::chrono::milliseconds(world.random.below(1 + world.random.below(1500)));
    cache.database_is_down = world.random.chance(1, 4);
    cache.value_size = world.random.chance(1, 2) ? 10 : 2000;
    cache.expiry = world.random.chance(1, 5) ? std::optional(0ms) : std::nullopt;
    const std::size_t victim = world.random.below(4);
    const auto fault = world.random.below(4);
    if (fault == 0) cache.crash(victim);
    if (fault == 1) world.hosts[victim].frozen = true;
    if (fault == 2) world.partition(1U << victim);
    work_for(world.random.below(300));
    world.heal();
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
    const auto last = cache.get(i, std::to_string(i));
    world.run_for(200ms);
    if (!last->got || !*last->got) throw std::logic_error("a key can't be loaded in the end");
  }
}

TEST_CASE("no get returns a removed value, whatever the members and the database do") {
  sweep(0, 4, {changes_and_faults});
}

TEST_CASE("no get returns a removed value in three hundred more runs", "[long]") {
  sweep(4, 150, {changes_and_faults});
}

TEST_CASE("the check of the simulated cache notices a removed value") {
  simulated_cache cache(1, with_replicas(1), 1, {});
  const auto call = cache.get(0, "key");
  call->oldest_allowed = 1;
  cache.world.run_for(100ms);
  CHECK_THROWS_WITH(cache.verify(), "a removed value was returned");
}

TEST_CASE("a key is loaded once for all who wait, even if its value is not kept") {
  simulated_cache cache(1, with_replicas(GENERATE(1U, 2U)), 3, {});
  cache.load_time = 300ms;
  const bool is_kept = GENERATE(true, false);
  if (!is_kept) cache.expiry = 0ms;
  CHECK(ask_all(cache, 500ms) == "0 0 0 ");
  CHECK(cache.loads == 1);
  CHECK(ask_all(cache, 500ms) == "0 0 0 ");
  CHECK(cache.loads == (is_kept ? 1 : 2));
}

TEST_CASE("those who wait for a value that fits in no store load it side by side") {
  simulated_cache cache(1, with_replicas(1), 3, {});
  cache.load_time = 500ms;
  cache.value_size = shard_simulator::bytes_max + 1;
  CHECK(ask_all(cache, 1300ms) == "0 0 0 ");
}

TEST_CASE("a load that ends while the owner pauses doesn't leave its key blocked") {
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
  CHECK(ask_all(cache, 100ms) == "0 0 0 ");
  CHECK(cache.loads == 1);
}

TEST_CASE("with refresh_ahead no caller of a popular key waits") {
  simulated_cache cache(1, with_replicas(1), 3, {.expiry = 2s, .refresh_ahead = 800ms});
  cache.load_time = 500ms;
  ask_all(cache, 700ms);
  for (int i = 0; i < 100; ++i)
    REQUIRE(ask_all(cache, 100ms) == "0 0 0 ");
  CHECK(cache.loads >= 6);  // One in every 1.7 to 1.9 s.
  CHECK(cache.loads <= 7);
}

TEST_CASE("stale_if_error serves the last value for its time, unless that is removed") {
  simulated_cache cache(1, with_replicas(1), 3,
                        {.expiry = 1s, .stale_if_error = 5s, .load_timeout = 500ms});
  ask_all(cache, 1200ms);
  cache.database_is_down = true;
  if (GENERATE(false, true)) cache.load_time = 1min;
  CHECK(ask_all(cache, 700ms) == "0 0 0 ");
  for (int i = 0; i < 30; ++i)
    REQUIRE(ask_all(cache, 100ms) == "0 0 0 ");
  CHECK(cache.loads <= 5);

  SECTION("its time ends") {
    cache.world.run_for(1200ms);
  }
  SECTION("it is removed") {
    cache.change(0, "key");
    cache.world.run_for(200ms);
  }
  CHECK(ask_all(cache, 700ms) == "fails fails fails ");
}

TEST_CASE("a caller that joins a hanging load gets the stale value, unless that is removed") {
  simulated_cache cache(1, with_replicas(1), 1, {.expiry = 1s, .stale_if_error = 1min});
  cache.get(0, "key");
  cache.world.run_for(1200ms);
  cache.load_time = 1min;
  cache.get(0, "key");
  cache.world.run_for(500ms);
  const bool is_removed = GENERATE(false, true);
  if (is_removed) cache.change(0, "key");
  cache.world.run_for(500ms);
  const auto hasty = cache.get(0, "key", 200ms);
  cache.world.run_for(250ms);
  CHECK(!hasty->got.value() == is_removed);
}

TEST_CASE("the loader is not called faster than its large values can be stored") {
  simulated_cache cache(1, with_replicas(1), 2, {.loaders = 2});
  cache.value_size = 1 << 20;
  cache.world.bytes_per_second = 1 << 20;
  for (int i = 0; cache.calls.size() < 100; ++i) {
    if (cache.world.owner_of(std::to_string(i)) == 1) cache.get(0, std::to_string(i));
  }
  cache.world.run_for(1500ms);
  CHECK(cache.loads > 32);
  CHECK(cache.loads < 60);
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
    CHECK(call->got.value().value == (i < 10 ? "0" : "1") + std::string(99'999, ' '));
  }
  CHECK(cache.response_bytes / cache.value_size == 2);
}

TEST_CASE("while the loader hangs, its calls and its queue stay bounded") {
  const lifering::cache_options settings{.load_timeout = 100ms, .loaders = 8};
  lifering::cache_detail::load_queue queue(settings);
  std::size_t calls = 0;
  detail::instant now{};
  for (std::uint64_t id = 1; id <= 20'000; ++id) {
    queue.add({id, "key", now += 1ms});
    queue.call_for({id});
    while (queue.take_overdue(now)) {
    }
    while (queue.begin_call(now))
      ++calls;
  }
  CHECK(calls == 8 + queue.hung_calls_max);
  queue.end_call(1);
  CHECK(queue.begin_call(now).value().loads.at(0).id == 20'000);  // The newest can still succeed.
  CHECK(!queue.take(19'900));
  CHECK(queue.take(19'901));
}

}  // namespace
}  // namespace lifering_test::flights_test
