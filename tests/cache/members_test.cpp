// lifering::cache with real threads and sockets.
#include <asio/co_spawn.hpp>
#include <asio/use_awaitable.hpp>
#include <asio/use_future.hpp>
#include <atomic>
#include <future>
#include <lifering/asio.hpp>

#include "cache/shards/loopback.hpp"
#include "support/catch.hpp"
#include "support/eventually.hpp"

namespace lifering_test {
namespace {

/// Two members whose loader returns how often it has been called, and waits while `held`.
struct two_caches {
  explicit two_caches(lifering::cache_options settings = {},
                      const lifering::cache_node_options& shared = generous())
      : node_a(first, shared), node_b(second, shared) {
    settings.load_timeout = patience;
    settings.loaders = 2;
    const auto load = [this](const std::string& key) {
      const int number = ++loads;
      eventually([&] { return !held; });
      if (key == "missing") throw std::system_error(ENOENT, std::generic_category());
      if (key == "refused") throw std::runtime_error("no such user");
      return std::to_string(number);
    };
    a.emplace(node_a, "numbers", load, settings);
    b.emplace(node_b, "numbers", load, settings);
    REQUIRE(eventually([&] { return node_a.stats().nodes + node_b.stats().nodes == 4; }));
    // Tests count entries and requests, which a shard that still moves would change.
    for (auto* each : {&node_a, &node_b, &node_a})
      REQUIRE(each->wait_balanced(patience));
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

TEST_CASE("a key is loaded once however many ask, even if it moves meanwhile") {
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

TEST_CASE("after remove() no member returns a value that was near or still loading") {
  two_caches both;
  both.held = true;
  auto early = async_get(*both.a, "key", asio::use_future);
  REQUIRE(eventually([&] { return both.loads == 1; }));
  both.b->remove("key").or_throw();
  auto late = async_get(*both.a, "key", asio::use_future);
  both.held = false;
  CHECK(early.get().or_throw() == "1");
  CHECK(late.get().or_throw() == "2");
  CHECK(both.b->get("key").or_throw() == "2");

  async_remove(*both.a, "key", asio::use_future).get().or_throw();
  CHECK(both.a->get("key").or_throw() == "3");
  CHECK(both.b->get("key").or_throw() == "3");
}

TEST_CASE("a hot key is answered without asking its owner") {
  two_caches both({.near_time = patience});
  both.a->get("key").or_throw();
  const bool a_owns = both.a->owner("key") == "a";
  auto& far = a_owns ? *both.b : *both.a;
  const auto& far_node = a_owns ? both.node_b : both.node_a;
  far.get("key").or_throw();
  const auto forwarded = far_node.stats().forwarded;
  CHECK(far.get("key").or_throw() == "1");
  CHECK(far_node.stats().forwarded == forwarded);
}

TEST_CASE("caches that share a node keep their values apart, and need different names") {
  two_caches both;
  const auto echo = [](const std::string& key) { return key; };
  lifering::cache words(both.node_a, "number", echo);  // The other member doesn't have it.
  for (int i = 1; i <= 20; ++i) {
    const std::string key = "key " + std::to_string(i);
    CHECK(words.get(key).or_throw() == key);
    CHECK(words.get("s" + key).or_throw() == "s" + key);
    CHECK(both.a->get(key).or_throw() == std::to_string(i));
  }
  CHECK(both.node_a.stats().entries + both.node_b.stats().entries == 60);

  CHECK_THROWS_WITH(lifering::cache(both.node_a, "numbers", echo),
                    "there is a cache named 'numbers' already; give each cache a name of its own");
  CHECK_THROWS_WITH(lifering::cache(both.node_a, "", echo),
                    "the length of the cache's name is 0; it must be 1 to 64");
  CHECK_THROWS_WITH(lifering::cache_node(both.first, generous()),
                    Catch::Matchers::StartsWith("this member has a service named 'cache' already"));
  both.a.reset();
  CHECK(lifering::cache(both.node_a, "numbers", echo).get("key 1").or_throw() == "1");
}

TEST_CASE("values expire, and errors of the loader are not cached") {
  two_caches both({.expiry = std::chrono::milliseconds{1}, .near_time = {}});
  CHECK(eventually([&] { return both.a->get("key").or_throw() == "2"; }));
  CHECK(both.a->get("missing").error == std::errc::no_such_file_or_directory);
  CHECK(both.b->get("missing").error == std::errc::no_such_file_or_directory);
  CHECK(both.loads == 4);
  const auto refused = async_get(*both.a, "refused", asio::use_future).get();
  CHECK(refused.error == std::errc::io_error);
  CHECK(refused.message == "no such user");
  CHECK(refused.value.empty());
  CHECK(async_get(*both.a, "", asio::use_future).get().error == lifering::errc::empty_key);
}

TEST_CASE("a member that leaves can change keys all the while, and afterwards") {
  two_caches both({.near_time = {}});
  auto left = std::async([&] { return both.first.leave(patience); });
  for (bool has_left = false; !has_left;) {
    has_left = left.wait_for(std::chrono::seconds{0}) == std::future_status::ready;
    const std::string old = both.b->get("key").or_throw();
    both.a->remove("key").or_throw();
    REQUIRE(both.b->get("key").or_throw() != old);
  }
  CHECK(left.get());
}

TEST_CASE("a member can change keys after a leave that has run out of time") {
  auto slow = generous();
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

TEST_CASE("a member that has left still gets the others' values, and loads the missing ones") {
  two_caches both({.near_time = {}});
  both.b->get_many({"1", "2", "3"});
  both.first.leave(patience).or_throw();
  CHECK(both.a->get("1").or_throw() == both.b->get("1").or_throw());
  for (const auto& each : both.a->get_many({"2", "3"}))
    CHECK(each);
  CHECK(both.loads == 3);
  both.b->remove("1").or_throw();
  CHECK(both.a->get("1").or_throw() == "4");
  both.second.stop();
  CHECK(eventually([&] { return both.a->get("2").or_throw() == "5"; }));
}

TEST_CASE("clear() empties one cache on all members, with its near copies and its running loads") {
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

TEST_CASE("destroying a cache fails the calls that wait") {
  std::promise<std::error_code> result;
  two_caches both;
  both.held = true;
  auto loading = async_get(*both.a, "key", asio::use_future);
  REQUIRE(eventually([&] { return both.loads == 1; }));
  both.b->get("key", [&](const auto& value) { result.set_value(value.error); });
  both.b.reset();
  CHECK(result.get_future().get() == lifering::errc::stopped);
  both.held = false;
  CHECK(loading.get().or_throw() == "1");
}

#if defined(ASIO_HAS_CO_AWAIT)
TEST_CASE("a coroutine awaits a value") {
  two_caches both;
  asio::io_context io;
  const auto get = [&]() -> asio::awaitable<std::string> {
    const auto value = co_await async_get(*both.a, "key", asio::use_awaitable);
    co_return value.or_throw();
  };
  auto value = asio::co_spawn(io, get(), asio::use_future);
  io.run();
  CHECK(value.get() == "1");
}
#endif

}  // namespace
}  // namespace lifering_test
