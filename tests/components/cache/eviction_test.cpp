// What a full cache evicts.
#include "cache/shards/sweep.hpp"
#include "simulated_cache.hpp"
#include "support/assertions/catch.hpp"

namespace lifering_test::eviction_test {
namespace {

using namespace std::chrono_literals;
using detail::cache_store;

/// A store with room for 1,000 entries, which gets the same requests as in a cache.
struct small_cache {
  small_cache() {
    store.replace_clock([this] { return now += 1us; });
    get('x', 1);
    store.set_limit(1000 * store.used().bytes);
    store.clear(0);
  }

  static std::string key_of(char group, int number) {
    return group + std::to_string(10'000 + number);
  }
  void lock(const std::string& key) {
    store.write(0, key, cache_store::acquire(0, 0, {1, 1, 10s}));
  }
  bool fill(const std::string& key) {
    return !store.write(0, key, cache_store::fill(1, row)).empty();
  }

  /// Gets the first `count` keys of a group, and returns how many had to be loaded.
  int get(char group, int count) {
    int loads = 0;
    for (int i = 0; i < count; ++i) {
      const std::string key = key_of(group, i);
      if (store.find_record(0, key).has_result()) continue;
      lock(key);
      fill(key);
      ++loads;
    }
    return loads;
  }

  void hand_off_to(small_cache& next) {
    for (const std::string& key : keys_in(store, 0))
      next.store.restore(0, key, store.save(0, key));
  }

  const std::string value = std::string(50, 'v');
  detail::record row = detail::record::of(value, 1, 1h, {});
  cache_store::clock::time_point now{1h};
  cache_store store{SIZE_MAX, 0};
};

TEST_CASE("entries that were read twice survive repeated scans, also after a handoff") {
  small_cache first, second;
  first.get('h', 750);
  first.get('h', 750);
  if (GENERATE(false, true)) first.get('s', 2000);  // This moves them to the main queue.
  first.hand_off_to(second);
  for (small_cache* each : {&first, &second}) {
    for (int scan = 0; scan < 3; ++scan)
      each->get('t', 2000);
    CHECK(each->get('h', 750) == 0);
  }
}

TEST_CASE("new hot keys displace the old ones, even if they don't fit in the small queue") {
  small_cache cache;
  for (int pass = 0; pass < 5; ++pass)
    cache.get('o', 1000);
  for (int pass = 0; pass < 4; ++pass)
    cache.get('n', 600);
  CHECK(cache.get('n', 600) == 0);
}

TEST_CASE("a loop over small values that fit displaces unused larger ones") {
  small_cache cache;
  const std::string large(GENERATE(200U, 1000U, 10'000U), 'v');
  for (int i = 0; i < 2000; ++i) {
    cache.store.put(0, cache.key_of('l', i), large, cache_store::never, {.is_loaded = true});
    if (i % 2 == 0) cache.store.find(0, cache.key_of('l', i));
  }
  const int count = GENERATE(500, 900);
  CAPTURE(large.size(), count);
  for (int pass = 0; pass < 10; ++pass)
    cache.get('n', count);
  CHECK(cache.get('n', count) == 0);
}

TEST_CASE("a loop over small and then large values that fit displaces unused ones") {
  small_cache cache;
  cache.store.set_limit(4 << 20);
  const auto get = [&cache](char group, int count, std::size_t size) {
    const std::string value(size, 'v');
    cache.row = detail::record::of(value, 1, 1h, {});
    return cache.get(group, count);
  };
  get('u', 400, 10'000);
  get('u', 400, 10'000);
  const auto pass = [&] { return get('s', 3600, 200) + get('l', 240, 5000); };
  for (int warmup = 0; warmup < 10; ++warmup)
    pass();
  CHECK(pass() == 0);
}

TEST_CASE(
    "written entries stay for their first reader, even if they don't fit in the small queue") {
  small_cache cache;
  cache.get('o', 1000);
  cache.get('o', 1000);
  for (int i = 0; i < 700; ++i)
    cache.store.write(0, cache.key_of('w', i), cache_store::set(cache.row));
  CHECK(cache.get('w', 700) == 0);
}

TEST_CASE("written entries that were read often don't displace those that await their reader") {
  small_cache cache;
  constexpr int delay = 450;
  for (int i = 0; i < 3000; ++i) {
    cache.store.write(0, cache.key_of('w', i), cache_store::set(cache.row));
    for (int read = 0; read < 3 && i >= delay; ++read)
      REQUIRE(cache.store.find(0, cache.key_of('w', i - delay)));
  }
}

TEST_CASE("a load lock survives a scan, also after a handoff") {
  small_cache first, second;
  first.lock("slow");
  first.hand_off_to(second);
  for (small_cache* each : {&first, &second}) {
    each->get('s', 2000);
    CHECK(each->fill("slow"));
  }
}

TEST_CASE("load locks keep to the memory limit, and an abandoned one doesn't pin its entry") {
  small_cache cache;
  cache.get('o', 1);
  cache.store.put(0, "abandoned", "", cache_store::never, {.pinned_until = cache.now + 1s});
  cache.now += 2s;
  for (int i = 0; cache.store.used().evictions == 0; ++i)
    cache.lock(cache.key_of('a', i));
  CHECK(!cache.store.peek(0, "abandoned"));
  for (int i = 0; i < 2000; ++i)
    cache.lock(cache.key_of('b', i));
  CHECK(cache.store.used().entries < 1300);
}

TEST_CASE("a backup keeps the hot entries through a scan, although it sees no reads") {
  simulated_cache cache(1, simulated(2), 2, {.near_time = 0ms});
  cache.value_size = shard_simulator::max_bytes / 200;
  const auto loads_for = [&](char group, int count) {
    const std::size_t before = cache.loads;
    for (int i = 0; i < count; ++i) {
      cache.get(0, small_cache::key_of(group, i));
      if (i % 50 == 49) cache.world.run_for(500ms);
    }
    return cache.loads - before;
  };
  loads_for('h', 100);
  loads_for('h', 100);
  REQUIRE(loads_for('s', 400) == 400);
  cache.crash(1);
  cache.world.run_until_balanced();
  CHECK(loads_for('h', 100) == 0);
}

TEST_CASE("hits need no lock after the last node that wanted backups has left") {
  shard_simulator world(1, simulated(1), 1);
  world.hosts[1].settings.replicas = 2;
  world.start(1);
  world.run_until_balanced();
  register_store& entries = world.hosts[0].entries;
  const auto hit_needs_lock = [&](const std::string& key) {
    entries.put(0, key, "value", entries.never, {.is_loaded = true});
    return entries.find_as_reader(0, detail::hashed_key::of(key, entries.format()), entries.now())
        .value.empty();
  };
  REQUIRE(hit_needs_lock("first"));  // The backup must learn of an entry's first read.
  world.hosts[1].leaving = true;
  world.run_until_balanced();
  CHECK(!hit_needs_lock("second"));
}

}  // namespace
}  // namespace lifering_test::eviction_test
