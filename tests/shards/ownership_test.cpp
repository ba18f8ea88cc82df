// lifering::ownership with its threads, on the in-memory network. The decisions are tested in the
// simulator, by holding_test.cpp.
#include <asio/use_future.hpp>
#include <future>
#include <lifering/extension.hpp>
#include <lifering/ownership.hpp>
#include <lifering/testing.hpp>
#include <mutex>
#include <thread>

#include "loopback.hpp"
#include "support/catch.hpp"

namespace lifering_test {
namespace tenants {
namespace {

using namespace std::chrono_literals;
using lifering::errc;
using lifering::tenure;
using lifering::testing::eventually;

/// The calls of the handlers on all members, in their order, such as "a acquire".
class journal {
 public:
  lifering::ownership_handlers handlers_of(const std::string& name) {
    return {.acquire =
                [=, this](const tenure& held) {
                  held.state() = name;
                  add(name + " acquire");
                },
            .release =
                [=, this](const tenure&) {
                  std::this_thread::sleep_for(20ms);
                  add(name + " release");
                },
            .lose = [=, this](const tenure&) { add(name + " lose"); }};
  }
  std::vector<std::string> lines() {
    const std::lock_guard lock(mutex_);
    return lines_;
  }

 private:
  void add(std::string line) {
    const std::lock_guard lock(mutex_);
    lines_.push_back(std::move(line));
  }

  std::mutex mutex_;
  std::vector<std::string> lines_;
};

struct instance {
  instance(lifering::options given, unsigned founders, lifering::ownership_handlers handlers,
           std::chrono::milliseconds lease = patience)
      : member((given.bootstrap_expect = founders, std::move(given))) {
    member.start();
    keys.emplace(
        member, std::move(handlers),
        lifering::ownership_options{.shard_bits = 5, .lease = lease, .release_timeout = 1h});
  }

  /// A key whose shard this member has, found without entering it here.
  std::string key_seen_from(instance& other) {
    REQUIRE(keys->wait_balanced(patience));
    REQUIRE(other.keys->wait_balanced(patience));
    for (std::string key = "k";; key += 'k') {
      const auto entered = other.keys->enter(key, patience).or_throw();
      if (entered.holder && entered.holder->name == member.self().name) return key;
      other.keys->deactivate(key);
    }
  }

  lifering::cluster member;
  std::optional<lifering::ownership> keys;
};

TEST_CASE("leave() and agreed() wait for a key's guards and its release", "[ownership]") {
  const bool leaves = GENERATE(true, false);
  lifering::testing::network network;
  journal calls;
  instance a(network.options("a"), 2, calls.handlers_of("a"));
  instance b(network.options("b"), 2, calls.handlers_of("b"));
  REQUIRE(eventually([&] { return a.member.ring().size() == 2 && b.member.ring().size() == 2; },
                     patience));
  REQUIRE(eventually(
      [&] {
        return a.keys->wait_balanced(patience) && a.keys->status().shards < 32 &&
               b.keys->status().shards < 32;
      },
      patience));
  const std::string key = a.key_seen_from(b);
  REQUIRE(eventually([&] { return b.keys->status().active_keys == 0; }, patience));
  const auto earlier = std::ssize(calls.lines());

  auto entered = a.keys->async_enter(key, asio::use_future, patience).get().or_throw();
  const tenure held = *entered.guard;
  CHECK(held.get<std::string>() == "a");
  auto gone = std::async(std::launch::async, [&] {
    if (leaves) return a.member.leave(patience).error;
    a.member.drain();
    return a.member.agreed(patience).error;
  });
  CHECK(eventually(
      [&] {
        const auto state = a.keys->status();
        return state.shards == 1 && state.waiting_for == lifering::member_names{"a"};
      },
      patience));
  CHECK(gone.wait_for(50ms) == std::future_status::timeout);
  CHECK(held.valid());
  entered.guard = {};
  CHECK(!gone.get());
  CHECK(!held.valid());
  CHECK(a.keys->status().released == 1);
  CHECK(a.keys->enter(key, patience).or_throw().holder.value().name == "b");
  CHECK(b.keys->enter(key, patience).or_throw().guard);
  const auto lines = calls.lines();
  CHECK(std::vector(lines.begin() + earlier, lines.end()) ==
        std::vector<std::string>{"a acquire", "a release", "b acquire"});
}

TEST_CASE("the last member releases its keys, however it ends", "[ownership]") {
  lifering::testing::network network;
  journal calls;
  instance a(network.options("a"), 1, calls.handlers_of("a"));
  REQUIRE(a.keys->enter("key", patience));
  SECTION("by leave()") {
    CHECK(a.member.leave(patience));
    CHECK(a.keys->enter("key", patience).error == errc::stopped);
  }
  SECTION("by the destructor") {
    a.keys.reset();
  }
  CHECK(calls.lines() == std::vector<std::string>{"a acquire", "a release"});
}

TEST_CASE("a handler may block, finish later or fail, without delaying other keys", "[ownership]") {
  lifering::testing::network network;
  std::promise<void> unblock;
  std::promise<lifering::key_handler::completion> deferred;
  const auto acquire = [&, blocker = unblock.get_future().share()](
                           const tenure& held, lifering::key_handler::completion done) {
    if (held.key() == "throws") throw std::runtime_error("no database");
    if (held.key() == "later") return deferred.set_value(done);
    if (held.key().starts_with("blocks")) blocker.wait();
    if (held.key() != "forgets") done();
  };
  instance a(network.options("a"), 1, {.acquire = acquire});
  for (int i = 0; i < 20; ++i)
    a.keys->keep_active("blocks " + std::to_string(i));
  CHECK(a.keys->enter("quick", patience));
  CHECK(a.keys->enter("throws", patience).message == "no database");
  CHECK(a.keys->enter("forgets", patience).error == errc::canceled);
  CHECK(a.keys->enter("later", 10ms).error == errc::timed_out);
  deferred.get_future().get()();
  CHECK(a.keys->enter("later", patience));
  unblock.set_value();
  CHECK(eventually([&] { return a.keys->status().acquired == 22; }, patience));
  CHECK(a.keys->status().failed == 2);
  CHECK(lifering::to_prometheus(lifering::extension(a.member).service_metrics())
            .find("lifering_ownership_active_keys{group=\"ownership\"} 22") != std::string::npos);
  CHECK_THROWS_AS(a.keys->enter(""), std::system_error);
}

TEST_CASE("thousands of keys are acquired from several threads at once", "[ownership]") {
  lifering::testing::network network;
  instance a(network.options("a"), 1, {});
  const auto enter_all = [&] {
    for (int key = 0; key < 3000; ++key)
      a.keys->enter(std::to_string(key), patience).or_throw();
  };
  auto other = std::async(std::launch::async, enter_all);
  enter_all();
  other.get();
  CHECK(a.keys->status().acquired == 3000);
}

TEST_CASE("a member that is cut off loses its keys, and serves again when forced", "[ownership]") {
  lifering::testing::network network;
  journal calls;
  instance a(network.options("a"), 3, calls.handlers_of("a"), 1s);
  instance b(network.options("b"), 3, {}, 1s);
  instance c(network.options("c"), 3, {}, 1s);
  lifering::guard guard;
  REQUIRE(eventually(
      [&, key = 0]() mutable {
        guard = std::move(a.keys->enter(std::to_string(++key)).value.guard);
        return guard && a.keys->status().members == 3 && a.keys->status().balanced;
      },
      patience));
  network.partition({"a"});
  CHECK(eventually([&] { return !guard->valid() && calls.lines().back() == "a lose"; }, patience));
  CHECK(eventually([&] { return a.keys->enter(guard->key(), 10ms).error == errc::unreachable; },
                   patience));
  CHECK(a.keys->force_quorum(patience));
  CHECK(a.keys->enter(guard->key(), patience).or_throw().guard);
  CHECK(!guard->valid());
}

}  // namespace
}  // namespace tenants
}  // namespace lifering_test
