// The loaders of lifering::cache, and its hits that take no lock, on the in-memory network.
#include <asio/post.hpp>
#include <asio/steady_timer.hpp>
#include <asio/use_future.hpp>
#include <atomic>
#include <deque>
#include <future>
#include <latch>
#include <lifering/asio.hpp>
#include <lifering/cache/asio.hpp>
#include <lifering/testing.hpp>
#include <mutex>
#include <thread>

#include "cache/driver/cache_driver.hpp"
#include "cache/shards/loopback.hpp"
#include "internal/member_diagnostics.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/log_recorder.hpp"
#include "support/members/members.hpp"

namespace lifering_test {
namespace {

using std::chrono::milliseconds;

bool holds_eventually(const std::function<bool()>& condition) {
  return lifering::testing::eventually(condition, long_wait);
}

/// Keeps the loads of an asynchronous loader, so that the test can complete them.
class held_loads {
 public:
  lifering::async_loader loader() {
    return {[this](lifering::pending_load load) {
      const std::lock_guard lock(mutex_);
      loads_.push_back(std::move(load));
    }};
  }

  std::size_t size() {
    const std::lock_guard lock(mutex_);
    return loads_.size();
  }

  lifering::pending_load await(std::size_t index) {
    REQUIRE(holds_eventually([&] { return size() > index; }));
    const std::lock_guard lock(mutex_);
    return loads_[index];
  }

 private:
  std::mutex mutex_;
  std::vector<lifering::pending_load> loads_;
};

/// Keeps a node's thread from running for as long as it exists.
class frozen_node {
 public:
  explicit frozen_node(detail::node_driver& node) {
    const auto frozen = std::make_shared<std::promise<void>>();
    auto has_frozen = frozen->get_future();
    asio::post(node.io(), [frozen, thawed = thaw_.get_future()] {
      frozen->set_value();
      thawed.wait();
    });
    has_frozen.wait();
  }
  ~frozen_node() { thaw_.set_value(); }

 private:
  std::promise<void> thaw_;
};

struct caching_member {
  caching_member(const lifering::options& options, const lifering::cache_node_options& settings)
      : member(options) {
    member.serve();
    node.emplace(member, settings);
  }

  lifering::cluster member;
  std::optional<lifering::cache_node> node;
  std::optional<lifering::cache> cache;
};

/// Members named "0", "1" and so on, each with the cache "test".
struct cache_world {
  cache_world(std::size_t count, auto load,
              lifering::cache_options settings = {.near_time = {}, .load_timeout = 2 * long_wait},
              const lifering::cache_node_options& shared = long_timeouts(),
              const lifering::placement_options& placement = few_segments) {
    while (members.size() < count) {
      auto options = network.options(std::to_string(members.size()));
      options.protocol.tolerated_outage = std::chrono::seconds{3};  // For a busy machine.
      options.placement = placement;
      options.level = lifering::log_level::warning;
      options.log = log.sink();
      auto& added = members.emplace_back(options, shared);
      added.cache.emplace(*added.node, "test", load, settings);
    }
    for (auto& each : members) {
      REQUIRE(holds_eventually([&] {
        return lifering_test::have_all_joined(each.member, count) &&
               each.node->stats().nodes == count;
      }));
    }
    for (int round = 0; round < 2; ++round) {
      for (auto& each : members)
        REQUIRE(each.node->wait_balanced(long_wait));
    }
  }

  lifering::cache& operator[](std::size_t index) { return *members[index].cache; }

  detail::node_driver& node(std::size_t index) {
    return detail::cache_driver::of((*this)[index]).node();
  }

  std::string key_of(std::size_t index) {
    std::string key;
    REQUIRE(holds_eventually(
        [&] { return (*this)[index].owner(key += 'k') == std::to_string(index); }));
    return key;
  }

  /// Begins a get of another member's key with a very long timeout, and waits until it has had a
  /// response.
  auto begin_to_wait(std::size_t index, const std::string& key) {
    const auto sent = [&] { return members[index].node->stats().forwarded; };
    const auto before = sent();
    auto value = async_get((*this)[index], key, 60 * long_wait, asio::use_future);
    REQUIRE(holds_eventually([&] { return sent() >= before + 2; }));
    return value;
  }

  double metric(const std::string& name) {
    double sum = 0;
    for (auto& each : members) {
      for (const auto& sample : lifering::member_diagnostics(each.member).component_metrics())
        sum += sample.name == name ? sample.value : 0;
    }
    return sum;
  }

  log_recorder log;
  lifering::testing::network network;
  std::deque<caching_member> members;
};

TEST_CASE("when a get times out, its load continues for the other callers") {
  held_loads held;
  cache_world world(1, held.loader());
  auto waiting = async_get(world[0], "key", asio::use_future);
  held.await(0);
  CHECK(world[0].get("key", milliseconds{1}).error() == lifering::errc::timed_out);
  CHECK(world[0].get_many({"key"}, milliseconds{1}).at(0).error() == lifering::errc::timed_out);
  held.await(0).finish("value");
  held.await(0).fail("only the first call counts");
  CHECK(waiting.get().or_throw() == "value");
  CHECK(held.size() == 1);
}

TEST_CASE("an unresponsive owner is reported, and its keys are loaded locally") {
  auto settings = long_timeouts();
  settings.peer_timeout = milliseconds{200};
  cache_world world(
      3, [](const std::string& key) { return key; }, {}, settings);
  const std::string key = world.key_of(0);
  const auto report = [&] {
    return lifering::member_diagnostics(world.members[1].member).component_reports()["cache"];
  };
  {
    const frozen_node starved(world.node(0));
    CHECK(world[1].get(key, long_wait).or_throw() == key);
    CHECK(holds_eventually([&] {
      return report().degraded &&
             report().summary.find("no response from \"0\"") != std::string::npos;
    }));
    CHECK(holds_eventually(
        [&] { return world.log.contains("cache: requests are not getting a response from"); }));
  }
  CHECK(holds_eventually([&] { return !report().degraded; }));
}

TEST_CASE("a load that hangs is abandoned, and its thread is replaced") {
  std::latch released(1);
  std::atomic<int> loads = 0;
  const auto load = [&](const std::string&) {
    if (loads++ == 0) released.wait();
    return "value";
  };
  cache_world world(1, load, {.load_timeout = milliseconds{100}, .loaders = 1});
  CHECK(holds_eventually([&] { return world[0].get("key", long_wait).value_or("") == "value"; }));
  CHECK(world[0].stats().load_failures >= 1);
  released.count_down();
}

TEST_CASE(
    "a member loads a key itself once the gets that wait for a peer's load reach half of "
    "max_requests") {
  held_loads held;
  auto settings = long_timeouts();
  settings.max_requests = 4;
  cache_world world(2, held.loader(), {.near_time = {}, .load_timeout = 2 * long_wait}, settings);
  world[0].get("k", [](const auto&) {});
  held.await(0);
  auto crowd = async_get_many(world[1], {"k", "k", "k", "k"}, 60 * long_wait, asio::use_future);
  held.await(1).finish("value");
  CHECK(crowd.get().at(3).or_throw() == "value");
}

TEST_CASE("another member takes over a load when the loading member fails") {
  held_loads held;
  cache_world world(3, held.loader());
  const std::string key = world.key_of(0);
  auto lost = async_get(world[2], key, asio::use_future);
  held.await(0);
  auto waiting = world.begin_to_wait(1, key);
  world.members[2].member.stop();
  held.await(1).finish("value");  // This waits for less than the load's timeout.
  CHECK(waiting.get().or_throw() == "value");
}

TEST_CASE("get_many() passes all missing keys to the batch loader in one call") {
  std::atomic<std::size_t> calls = 0;
  std::atomic<std::size_t> loaded = 0;
  const auto load = [&](std::vector<lifering::pending_load> loads) {
    ++calls;
    loaded += loads.size();
    for (const auto& each : loads) {
      if (each.key() != "forgotten") each.finish("value " + each.key());
    }
  };
  cache_world world(2, lifering::batch_loader{load});
  world[1].set("0", "value 0").or_throw();
  std::vector<std::string> keys;
  for (int i = 0; i < 50; ++i)
    keys.push_back(std::to_string(i % 40));
  keys.push_back("forgotten");
  const auto values = world[0].get_many(keys);
  for (std::size_t i = 0; i < 50; ++i)
    CHECK(values.at(i).or_throw() == "value " + keys[i]);
  CHECK(values.at(50).error() == lifering::errc::canceled);
  CHECK(calls == 1);
  CHECK(loaded == 40);
  CHECK(async_get_many(world[1], {"7", "8"}, asio::use_future).get().at(1).or_throw() == "value 8");
  CHECK(world[1].get_many({}).empty());
  CHECK(calls == 1);
}

TEST_CASE("a loader can set each key's expiry, and can report that a key is not found") {
  std::atomic<int> loads = 0;
  const auto load = [&](const std::string& key) -> lifering::loaded {
    const std::string number = std::to_string(++loads);
    if (key == "absent") return std::nullopt;
    if (key == "huge") return std::string(detail::max_value_size, 'v');
    if (key == "lasting") return number;
    return {number, milliseconds{key == "brief" ? 1 : 0}};
  };
  cache_world world(2, load);
  CHECK(world[0].get("lasting").or_throw() == "1");
  for (const std::size_t index : {0U, 1U, 0U, 1U})
    CHECK(world[index].get("absent").error() == lifering::errc::not_found);
  CHECK(world[0].get("unkept").or_throw() == "3");
  CHECK(world[0].get("unkept").or_throw() == "4");
  CHECK(world.metric("cache_hits") == 3);
  CHECK(world.metric("cache_misses") == 4);
  CHECK(world.metric("cache_loads") == 4);
  auto& owner = world[std::stoul(world[0].owner("brief").value())];
  CHECK(holds_eventually([&] { return owner.get("brief").value_or("") == "6"; }));
  CHECK(world[1].get("lasting").or_throw() == "1");
  CHECK(world[0].get("huge").error() == std::errc::value_too_large);
}

TEST_CASE("an expiry of 0 keeps nothing, milliseconds::max() never ends, and the default is 1 h") {
  std::atomic<int> loads = 0;
  const bool is_kept = GENERATE(true, false);
  cache_world world(1, [&](const std::string&) { return std::to_string(++loads); },
                    {.expiry = is_kept ? milliseconds::max() : milliseconds{0}});
  CHECK(world[0].get("key").or_throw() == "1");
  CHECK(world[0].get("key").or_throw() == (is_kept ? "1" : "2"));
  world[0].set("key", {"lasting", milliseconds::max()}).or_throw();
  CHECK(world[0].get("key").or_throw() == "lasting");
  world[0].set("key", "set").or_throw();
  CHECK(world[0].get("key").or_throw() == (is_kept ? "set" : "3"));
  CHECK(detail::record::of("value", 1, milliseconds::max(), {}).served_until == detail::forever);
  CHECK(lifering::cache_options().expiry == std::chrono::hours{1});
}

TEST_CASE("set() replaces near cache entries, and is not overwritten by a load in progress") {
  held_loads held;
  cache_world world(2, held.loader(), {.near_time = milliseconds{20}, .load_timeout = long_wait});
  const std::string key = world.key_of(0);
  auto loading = async_get(world[1], key, asio::use_future);
  const auto load = held.await(0);
  world[0].set(key, "new").or_throw();
  load.finish("old");
  CHECK(loading.get().or_throw() == "old");
  CHECK(world[1].get(key).or_throw() == "new");
  async_set(world[0], key, std::nullopt, asio::use_future).get().or_throw();
  CHECK(world[1].get(key).error() == lifering::errc::not_found);
}

TEST_CASE(
    "a load that began before a remove() doesn't cache its value, even if a partition delays its "
    "lock request") {
  held_loads held;
  auto settings = long_timeouts();
  settings.peer_timeout = std::chrono::seconds{1};
  cache_world world(3, held.loader(), {.near_time = {}, .load_timeout = 2 * long_wait}, settings);
  const std::string key = world.key_of(0);
  detail::node_driver& requester = world.node(1);

  // The network is partitioned between the owner's "miss" and the request for a load lock. If a
  // slow machine makes that happen earlier, the requester never requests a load lock, and all
  // checks still hold.
  std::optional<frozen_node> owner_frozen(world.node(0));
  auto loading = async_get(world[1], key, asio::use_future);
  REQUIRE(holds_eventually([&] { return requester.stats().forwarded != 0 || held.size() != 0; }));
  {
    const frozen_node requester_frozen(requester);
    owner_frozen.reset();
    std::this_thread::sleep_for(milliseconds{100});
    world.network.partition({"1"});
  }
  const auto load = held.await(0);
  world[0].remove(key).or_throw();
  world.network.heal();
  load.finish("old");
  CHECK(loading.get().or_throw() == "old");

  // A write through the same connection follows whatever the requester has sent before.
  std::string other = "other";
  while (world[1].owner(other) != "0")
    other += '+';
  world[1].set(other, "value").or_throw();
  auto later = async_get(world[0], key, asio::use_future);
  held.await(1).finish("new");
  CHECK(later.get().or_throw() == "new");
}

TEST_CASE(
    "after its member stops, a node's thread keeps running handlers until the node is destroyed") {
  cache_world world(1, [](const std::string& key) { return key; });
  detail::node_driver& node = world.node(0);
  world.members[0].member.stop();
  REQUIRE(holds_eventually(
      [&] { return read_key(node, "key", {}).error() == lifering::errc::stopped; }));
  asio::post(node.io(), asio::use_future).get();

  bool has_run = false;
  auto timer = std::make_shared<asio::steady_timer>(node.io(), milliseconds{50});
  timer->async_wait([&, timer](std::error_code) { has_run = !node.try_read("key", {}); });
  timer.reset();
  world.members.clear();
  CHECK(has_run);
}

TEST_CASE(
    "a node that meets a cache with other segment_bits bypasses it and reports why, until that "
    "cache is gone") {
  std::atomic<int> loads = 0;
  const auto load = [&](const std::string&) { return std::to_string(++loads); };
  auto settings = long_timeouts();
  settings.lease = milliseconds{500};
  cache_world world(1, load, {.near_time = {}, .load_timeout = long_wait}, settings);
  // Gossip keeps members with different placements apart, but their cache nodes can still meet at
  // an outdated address.
  auto options = world.network.options("outdated");
  options.placement.segment_bits = 6;
  options.seeds = {};
  options.services = world.members[0].member.self().services;
  lifering::cluster outdated(options);
  options = world.network.options("odd");
  options.placement.segment_bits = 6;
  options.seeds = {lifering_test::start_serving(outdated).self().address.to_string()};
  caching_member odd(options, settings);
  lifering::cache cache(*odd.node, "test", load, {.near_time = {}, .load_timeout = long_wait});
  const auto mentions_the_setting = Catch::Matchers::ContainsSubstring(
      "segment_bits mismatch: the peer has 5, but this node has 6");
  CHECK_THAT(cache.remove("key").message(), mentions_the_setting);
  CHECK(cache.get("key").or_throw() == "1");
  CHECK(cache.get("key").or_throw() == "2");
  const auto report = [&] {
    return lifering::member_diagnostics(odd.member).component_reports()["cache"];
  };
  REQUIRE(
      holds_eventually([&] { return report().summary.find("segment_bits") != std::string::npos; }));
  CHECK(report().available);

  world.members.clear();
  outdated.stop();
  CHECK(holds_eventually([&] { return !!cache.set("key", "value"); }));
}

TEST_CASE(
    "if a cache is destroyed during a load, a peer loads the key, and the first loader can still "
    "finish safely") {
  held_loads held;
  {
    cache_world world(2, held.loader());
    const std::string key = world.key_of(0);
    auto loading = async_get(world[0], key, asio::use_future);
    held.await(0);
    auto waiting = world.begin_to_wait(1, key);
    world.members[0].cache.reset();
    CHECK(loading.get().error() == lifering::errc::stopped);
    held.await(1);
    world.members[1].cache.reset();
    CHECK(waiting.get().error() == lifering::errc::stopped);
  }
  held.await(0).finish("late");
}

TEST_CASE("a cache can be destroyed while its loader calls get() for other keys") {
  lifering::cache* own = nullptr;
  std::latch began(1);
  std::error_code last_error;
  const auto load = [&](const std::string& key) {
    if (key != "outer") return key;
    began.count_down();
    for (int i = 0; own->get(std::to_string(i)).error() != lifering::errc::stopped;)
      ++i;
    last_error = own->get("another").error();
    return key;
  };
  cache_world world(1, load);
  own = &world[0];
  own->get("outer", [](const auto&) {});
  began.wait();
  world.members[0].cache.reset();
  CHECK(last_error == lifering::errc::stopped);
}

TEST_CASE("lock-free hits never return a replaced value while their shard moves") {
  const unsigned replicas = GENERATE(1U, 2U);
  cache_world world(
      2, [](const std::string&) { return "0"; }, {.near_time = {}, .load_timeout = long_wait},
      long_timeouts(replicas));
  const std::string key = world.key_of(0);
  std::atomic<int> newest = 0;  // The newest value that any thread has stored or seen.
  std::atomic<int> old_values = 0;
  const auto note = [&](int seen) {
    for (int known = newest; known < seen && !newest.compare_exchange_weak(known, seen);) {
    }
  };
  const auto read = [&](std::size_t index) {
    const int least = newest;
    const int seen = std::stoi(world[index].get(key).or_throw());
    if (seen < least) ++old_values;
    note(seen);
  };
  read(0);
  std::vector<std::jthread> readers;
  for (const std::size_t index : {0U, 1U}) {
    readers.emplace_back([&, index](const std::stop_token& stop) {
      while (!stop.stop_requested())
        read(index);
    });
  }
  for (int number = 1; number <= 40; ++number) {
    if (number == 20) world.members[0].member.drain();
    if (number == 30) REQUIRE(holds_eventually([&] { return world[0].owner(key) == "1"; }));
    world[1].set(key, std::to_string(number)).or_throw();
    note(number);
    read(0);
  }
  readers.clear();
  CHECK(old_values == 0);
}

TEST_CASE("lock-free hits stop when the lease expires") {
  auto settings = long_timeouts();
  settings.lease = milliseconds{500};
  settings.peer_timeout = milliseconds{500};
  cache_world world(
      3, [](const std::string&) { return "loaded"; }, {.near_time = {}, .load_timeout = long_wait},
      settings);
  const std::string key = world.key_of(2);
  REQUIRE(holds_eventually(
      [&] { return world[0].set(key, "old") && world[2].get(key).value_or("") == "old"; }));
  world.network.partition({"2"});
  REQUIRE(holds_eventually([&] { return !!world[0].set(key, "new"); }));
  CHECK(world[2].get(key).value_or("") != "old");
  world.network.heal();
  CHECK(
      holds_eventually([&] { return world.log.contains("continued serving without this node"); }));
  CHECK(holds_eventually([&] { return !!world[2].remove(key); }));
}

TEST_CASE("lock-free hits protect their entry from eviction") {
  const auto load = [](const std::string&) { return std::string(1000, 'v'); };
  auto settings = long_timeouts();
  settings.memory = 64 << 10;
  // With many shards, few hot keys share one with a cold key, whose load closes it.
  cache_world world(1, load, {.near_time = {}, .load_timeout = long_wait}, settings,
                    {.segment_bits = 12});
  for (int i = 0; i < 10; ++i)
    world[0].get("hot " + std::to_string(i)).or_throw();
  for (int round = 0; round < 10; ++round) {
    for (int i = 0; i < 10; ++i)
      world[0].get("hot " + std::to_string(i)).or_throw();
    for (int i = 0; i < 15; ++i)
      world[0].get("cold " + std::to_string(15 * round + i)).or_throw();
  }
  CHECK(world[0].stats().loads == 160);
  CHECK(world.metric("cache_evictions") >= 100);
}

}  // namespace
}  // namespace lifering_test
