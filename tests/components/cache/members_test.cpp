// lifering::cache with real threads and sockets.
#include <asio/use_future.hpp>
#include <atomic>
#include <future>
#include <lifering/asio.hpp>
#include <lifering/cache/asio.hpp>

#include "cache/shards/loopback.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"

namespace lifering_test {
namespace {

/// Two members whose loader returns how often it has been called, and waits while `held`.
struct two_caches {
  explicit two_caches(lifering::cache_options settings = {},
                      const lifering::cache_node_options& shared = long_timeouts())
      : node_a(first, shared), node_b(second, shared) {
    settings.load_timeout = long_wait;
    settings.loaders = 2;
    const auto load = [this](const std::string&) {
      const int number = ++loads;
      eventually([&] { return !held; });
      return std::to_string(number);
    };
    a.emplace(node_a, "numbers", load, settings);
    b.emplace(node_b, "numbers", load, settings);
    REQUIRE(eventually([&] { return node_a.stats().nodes + node_b.stats().nodes == 4; }));
    // Tests count entries and requests, which a shard that still moves would change.
    for (auto* each : {&node_a, &node_b, &node_a})
      REQUIRE(each->wait_balanced(long_wait));
  }

  std::atomic<int> loads = 0;
  std::atomic<bool> held = false;
  joined_member first{"a", nullptr};
  joined_member second{"b", &first};
  lifering::cache_node node_a;
  lifering::cache_node node_b;
  std::optional<lifering::cache> a;
  std::optional<lifering::cache> b;
};

TEST_CASE(
    "a process that loses its name drops its cache shards, and rejoins when it gets the name") {
  joined_member seed{"a", nullptr};
  joined_member original{"b", &seed};
  lifering::cache_node seed_node(seed, long_timeouts());
  REQUIRE(seed_node.wait_balanced(long_wait));
  joined_member duplicate{"b", nullptr};
  lifering::cache_node node(duplicate, long_timeouts());
  REQUIRE(node.wait_balanced(long_wait));
  REQUIRE(node.stats().shards_owned > 0);
  CHECK(lifering::monitor(duplicate).join({seed.self().address.to_string()}).error() ==
        lifering::errc::name_in_use);
  CHECK(eventually([&] { return node.stats().shards_owned == 0; }));
  original.leave(long_wait).or_throw();
  CHECK(eventually([&] { return node.stats().nodes == 2 && node.stats().shards_owned > 0; }));
}

TEST_CASE("concurrent gets of a key cause one load, even if the key moves during the load") {
  two_caches both;
  both.held = true;
  std::vector<std::future<lifering::result<std::string>>> values;
  for (int i = 0; i < 100; ++i)
    values.push_back(async_get(*(i % 2 == 0 ? both.a : both.b), "key", asio::use_future));
  REQUIRE(eventually([&] { return both.loads > 0 && both.a->owner("key"); }));
  const auto owner = both.a->owner("key");
  (owner == "a" ? both.first : both.second).drain();
  REQUIRE(eventually([&] { return both.a->owner("key") != owner; }));
  both.held = false;
  for (auto& each : values)
    CHECK(each.get().or_throw() == "1");
  CHECK(both.loads == 1);
}

TEST_CASE("a member can remove keys during and after its leave") {
  two_caches both({.near_time = {}});
  auto left = std::async([&] { return both.first.leave(long_wait); });
  for (bool has_left = false; !has_left;) {
    has_left = left.wait_for(std::chrono::seconds{0}) == std::future_status::ready;
    const std::string old = both.b->get("key").or_throw();
    async_remove(*both.a, "key", asio::use_future).get().or_throw();
    REQUIRE(both.b->get("key").or_throw() != old);
  }
  CHECK(left.get());
}

TEST_CASE("a member can set keys after its leave has timed out") {
  auto slow = long_timeouts();
  slow.move_bytes_per_second = 1;
  two_caches both({.near_time = {}}, slow);
  for (int i = 0; i < 100; ++i)
    both.b->set(std::to_string(i), std::string(10'000, 'x')).or_throw();
  static_cast<void>(both.first.leave(std::chrono::milliseconds{200}));
  CHECK(both.node_b.stats().entries < 100);
  const auto change_to = [&](const std::string& value) {
    both.a->set("key", value).or_throw();
    CHECK(both.b->get("key").or_throw() == value);
  };
  change_to("while its entries still move");
  both.first.stop();
  REQUIRE(eventually([&] { return both.node_a.stats().nodes == 0; }));
  change_to("without them");
}

TEST_CASE(
    "clear() empties only its own cache on all members, including near entries and loads in "
    "progress") {
  two_caches both;
  lifering::cache words(both.node_a, "number", [](const std::string&) { return "loaded"; });
  words.set("skey", "kept").or_throw();
  const auto get_all = [](lifering::cache& from) {
    return from.get_many({"1", "2", "3", "4", "5", "6"});
  };
  get_all(*both.a);
  get_all(*both.b);
  both.held = true;
  auto early = async_get(*both.a, "key", asio::use_future);
  REQUIRE(eventually([&] { return both.loads == 7; }));
  async_clear(*both.b, asio::use_future).get().or_throw();
  both.held = false;
  CHECK(early.get().or_throw() == "7");
  CHECK(both.b->get("key").or_throw() == "8");
  for (const auto& each : get_all(*both.a))
    CHECK(std::stoi(each.or_throw()) > 8);
  CHECK(words.get("skey").or_throw() == "kept");
}

}  // namespace
}  // namespace lifering_test
