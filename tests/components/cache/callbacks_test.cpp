// The cache's callback overloads, on the in-memory network.
#include <algorithm>
#include <array>
#include <atomic>
#include <cstdlib>
#include <future>
#include <latch>
#include <lifering/cache.hpp>
#include <lifering/testing.hpp>
#include <new>
#include <thread>

#include "caching_member.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/allocations.hpp"

namespace lifering {
namespace {

using namespace std::chrono_literals;
using lifering_test::allocations;

/// Its loader blocks for keys that begin with "slow", until release().
struct single_member {
  explicit single_member(const cache_node_options& settings = {}) {
    member.serve();
    node.emplace(member, settings);
    const auto load = [this](const std::string& key) {
      if (key.starts_with("slow")) {
        ++blocked;
        released.wait(false);
      }
      return std::string(100, 'v');
    };
    values.emplace(*node, "values", load, cache_options{.near_time = 0ms, .load_timeout = 1h});
    node->wait_balanced(1min).or_throw();
  }
  ~single_member() { release(); }

  void release() {
    released = true;
    released.notify_all();
  }

  std::atomic<int> blocked = 0;
  std::atomic<bool> released = false;
  testing::network network;
  cluster member{network.options("a")};
  std::optional<cache_node> node;
  std::optional<cache> values;
};

/// Receives the result of one call.
template <class Result>
struct awaited {
  auto callback() {
    return [kept = promise](Result outcome) { kept->set_value(std::move(outcome)); };
  }
  bool is_ready() const { return future.wait_for(0s) == std::future_status::ready; }

  std::shared_ptr<std::promise<Result>> promise = std::make_shared<std::promise<Result>>();
  std::future<Result> future = promise->get_future();
};

/// The least of several tries, since a hit takes the lock from time to time.
std::size_t allocations_of(const auto& call) {
  std::size_t least = SIZE_MAX;
  for (int i = 0; i < 20; ++i) {
    const std::size_t before = allocations;
    static_cast<void>(call());
    least = std::min(least, allocations - before);
  }
  return least;
}

TEST_CASE("a local hit runs its callback inline, and allocates no more than a blocking get") {
  single_member a;
  cache& values = *a.values;
  values.get("key").or_throw();
  int completions = 0;
  const auto count = [&, ballast = std::array<char, 200>{}](const auto&) {
    completions += 1 + ballast[0];
  };
  CHECK(allocations_of([&] { return values.get("key"); }) == 1);  // The value.
  CHECK(allocations_of([&] { values.get("key", count); }) == 1);
  CHECK(allocations_of([&] {
          values.get_many({"key", "key"}, count);
        }) <= allocations_of([&] {
          return values.get_many({"key", "key"});
        }));
  CHECK(completions == 40);

  values.get("", count);
  values.get("missing", 0ms, count);
  values.get_many({"missing too"}, 0ms, count);
  values.set("", "value", count);
  values.remove("", count);
  CHECK(completions == 45);
}

TEST_CASE("a long chain of calls made from callbacks doesn't overflow the stack") {
  single_member a;
  std::atomic<int> failures = 0;
  std::latch ended(1);
  std::function<void(int)> next = [&](int left) {
    if (left == 0) return ended.count_down();
    const auto on_done = [&, left](const result<>& outcome) {
      failures += !outcome;
      next(left - 1);
    };
    left % 50'000 == 0 ? a.values->remove("key", on_done) : a.values->get("key", on_done);
  };
  next(200'000);
  ended.wait();
  CHECK(failures == 0);
  CHECK(a.values->stats().loads == 4);
  a.values.reset();  // This waits for the last callback, which still uses `next`.
}

TEST_CASE("a canceled get stops counting towards max_requests, and its load continues") {
  single_member a({.max_requests = 2});
  cache& values = *a.values;
  awaited<result<std::string>> staying;
  values.get("slow", staying.callback());
  for (int i = 0; i < 100; ++i) {
    awaited<result<std::string>> one;
    const pending_call first = values.get("slow", one.callback());
    CHECK(values.get("slow").error() == errc::busy);
    first.cancel();
    awaited<cache::results> many;
    values.get_many({"", "slow"}, many.callback()).cancel();  // The empty key fails immediately.
    CHECK(one.future.get().error() == errc::canceled);
    CHECK(many.future.get().at(1).error() == errc::canceled);
  }
  CHECK(testing::eventually([&] { return values.stats().misses == 300; }));  // None still waits.
  a.release();
  CHECK(staying.future.get());
  CHECK(values.stats().loads == 1);
}

TEST_CASE("blocked loaders delay no other callback, even while the cache is being destroyed") {
  single_member a;
  awaited<result<std::string>> slow;
  a.values->get("slow", slow.callback());
  for (int i = 1; i < 20; ++i)
    a.values->get("slow " + std::to_string(i), [](const auto&) {});
  REQUIRE(testing::eventually([&] { return a.blocked == 20; }, 1min));
  awaited<result<std::string>> quick;
  a.values->get("quick", quick.callback());
  CHECK(quick.future.get());

  auto destroyed = std::async(std::launch::async, [&] { a.values.reset(); });
  CHECK(slow.future.get().error() == errc::stopped);
  a.release();
}

TEST_CASE("every call completes once, at whatever moment its member stops and is destroyed") {
  const int round = GENERATE(range(0, 18));
  std::array<std::atomic<int>, 240> completions{};
  std::atomic<int> loads = 0;
  testing::network network;
  std::array<std::optional<caching_member>, 2> members;
  for (std::size_t i = 0; i < members.size(); ++i) {
    options settings = network.options(std::to_string(i));
    settings.placement.segment_bits = 8;  // The sanitizers make the moves of many shards slow.
    members[i].emplace(settings, loads);
    // In odd rounds, the calls find the second member joining.
    if (i == 0 || round % 2 == 0) members[i]->node->wait_balanced(1min).or_throw();
  }
  for (std::size_t i = 0; i < completions.size(); ++i) {
    cache& values = *members[i % 2]->values;
    const std::string key = std::to_string(i % 23);
    const auto done = [&completions, i](const auto&) { ++completions[i]; };
    switch (i % 7) {
      case 0:
        values.set(key, "value", done);
        break;
      case 1:
        values.remove(key, done);
        break;
      case 2:
        values.get_many({key, "broken", "absent"}, done);
        break;
      case 3:
        values.get(key, done).cancel();
        break;
      case 4:
        i < 20 ? values.clear(done) : members[i % 2]->node->wait_balanced(1min, done);
        break;
      default:
        values.get(key, done);
    }
  }
  std::this_thread::sleep_for(round * round * 20us);
  if (round % 3 == 1) members[0]->member.stop();
  if (round % 3 == 2) members[0]->member.leave([](const result<>&) {});
  for (auto& each : members)
    each.reset();
  CHECK(std::count(completions.begin(), completions.end(), 1) == std::ssize(completions));
}

TEST_CASE("a callback may destroy its cache") {
  single_member a;
  std::promise<std::string> destroyed;
  a.values->get("slow", [&](const result<std::string>& value) {
    a.values.reset();
    destroyed.set_value(value.value_or(""));
  });
  a.release();
  auto value = destroyed.get_future();
  REQUIRE(value.wait_for(1min) == std::future_status::ready);
  CHECK(value.get() == std::string(100, 'v'));
  CHECK_NOTHROW(a.values.emplace(*a.node, "values", [](const std::string& key) { return key; }));
  a.values.reset();
  a.node.reset();  // This waits for the callback to return.
}

}  // namespace
}  // namespace lifering
