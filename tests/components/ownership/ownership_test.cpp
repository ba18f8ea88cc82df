// lifering::ownership with its threads, on a network and a store in memory. The decisions are
// tested in the simulator.
#include <sys/wait.h>
#include <unistd.h>

#include <future>
#include <lifering/cluster/monitor.hpp>
#include <thread>

#include "internal/member_diagnostics.hpp"
#include "internal/operator_commands.hpp"
#include "ownership/test_member.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/assertions/skipped.hpp"
#include "support/assertions/thrown_by.hpp"
#include "support/inspection/allocations.hpp"

namespace lifering_test::holders {
namespace {

TEST_CASE("a function that returns its error is not accepted as a handler") {
  using lifering::key_handler;
  STATIC_REQUIRE(std::is_convertible_v<void (*)(const tenure&), key_handler>);
  STATIC_REQUIRE_FALSE(std::is_convertible_v<lifering::result<> (*)(const tenure&), key_handler>);
  STATIC_REQUIRE_FALSE(std::is_convertible_v<bool (*)(const tenure&), key_handler>);
}

TEST_CASE("leave() and await_agreement() wait for a key's guards and its release", "[long]") {
  const bool leaves = GENERATE(true, false);
  world here;
  const lifering::ownership_options settings{.lease = long_lease, .release_timeout = 1h};
  test_member a(here, "a", here.handlers_of("a"), settings);
  test_member b(here, "b", here.handlers_of("b"), settings);
  REQUIRE(eventually(
      [&] {
        return a.keys->status().balanced && b.keys->status().balanced &&
               a.keys->status().shards + b.keys->status().shards == 1024 &&
               b.member.ring("ownership").size() == 2;
      },
      long_timeout));
  std::string key = "k";
  while (!b.member.ring("ownership").owns("a", key))
    key += 'k';
  CHECK(b.keys->enter(key, long_timeout).or_throw().holder->name == "a");

  auto entered = a.keys->enter(key, long_timeout).or_throw();
  const tenure held = *entered.guard;
  auto gone = std::async(std::launch::async, [&] {
    if (leaves) return a.member.leave(long_timeout).error();
    a.member.drain();
    return a.member.await_agreement(long_timeout).error();
  });
  CHECK(eventually([&] { return held.stop_token().stop_requested(); }, long_timeout));
  CHECK(eventually([&] { return a.keys->status().shards == 1; }, long_timeout));
  CHECK(eventually([&] { return a.keys->status().waiting_for == lifering::member_names{"a"}; },
                   long_timeout));
  CHECK(gone.wait_for(50ms) == std::future_status::timeout);
  CHECK(held.valid());
  entered.guard = {};
  CHECK(!gone.get());
  CHECK(!held.valid());
  CHECK(a.keys->enter(key, long_timeout).or_throw().holder->name == "b");
  lifering::guard taken;
  CHECK(eventually([&] { return bool(taken = b.keys->enter(key).value_or({}).guard); },
                   long_timeout));
  CHECK(taken->fencing_token() > held.fencing_token());
  CHECK(here.journal.lines() == lines{"a acquire", "a release", "b acquire"});
}

TEST_CASE(
    "a member is ready once it may acquire shards, and releases its keys however it shuts down") {
  world here;
  here.store->stop();
  test_member a(here, "a", here.handlers_of("a"));
  CHECK(a.keys->enter("key", 0ms).error() == errc::unreachable);
  CHECK(!a.report().available);
  const std::string timed_out = a.keys->wait_balanced(0ms).message();
  CHECK(timed_out.starts_with("timed out waiting for shards to rebalance"));
  CHECK(timed_out.find(". This member is not serving: ") != std::string::npos);
  here.store->start();
  REQUIRE(a.keys->wait_balanced(long_timeout));
  CHECK(a.report().available);
  REQUIRE(a.keys->enter("key", long_timeout));
  SECTION("by leave()") {
    CHECK(a.member.leave(long_timeout));
    CHECK(a.keys->enter("key", long_timeout).error() == errc::stopped);
    CHECK(a.keys->wait_balanced(long_timeout).error() == errc::stopped);
  }
  SECTION("by stop()") {
    a.member.stop();
    CHECK(eventually([&] { return a.keys->status().released == 1; }));
    lifering::ownership late(a.member, here.store, {}, {.name = "late"});  // It leaves immediately.
    CHECK(late.enter("key", long_timeout).error() == errc::stopped);
    CHECK(lifering::member_diagnostics(a.member).component_reports().at("late").available);
  }
  SECTION("by the destructor") {
    a.keys.reset();
    CHECK(a.member.self().services.empty());
  }
  CHECK(here.journal.lines() == lines{"a acquire", "a release"});
}

TEST_CASE("start() keeps a member out of the ring until it has its first lease") {
  world here;
  here.store->stop();
  lifering::cluster member(here.network.options("a"));
  lifering::ownership keys(member, here.store, {}, {.lease = 500ms});
  auto started = std::async(std::launch::async, [&] { return member.start(); });
  CHECK(started.wait_for(300ms) == std::future_status::timeout);
  CHECK(member.ring().empty());
  here.store->start();
  CHECK(started.get());
  CHECK(keys.status().serving);
}

TEST_CASE("a member below its quorum releases its shards, and takes all once it is uncordoned",
          "[long]") {
  world here;
  here.protocol = lifering::options::local().protocol;
  here.quorum = 2;
  test_member a(here, "a", {}), b(here, "b", {}), c(here, "c", {});
  const auto shards = [](const test_member& of) { return of.keys->status().shards; };
  const auto soon = [](const auto& condition) { return eventually(condition, long_timeout); };
  const auto all_hold = [&] { return std::min({shards(a), shards(b), shards(c)}) > 0; };
  REQUIRE(soon(all_hold));
  here.network.partition({"a"});
  CHECK(soon([&] { return !a.member.readiness() && shards(b) + shards(c) == 1024; }));
  here.network.heal();
  REQUIRE(soon([&] { return all_hold() && a.member.ring().size() == 3; }));

  for (test_member* each : {&b, &c}) {
    each->member.stop();
    each->keys.reset();
  }
  REQUIRE(soon([&] { return a.member.members().size() == 1 && shards(a) == 0; }));
  lifering::operator_commands(a.member).uncordon();
  CHECK(soon([&] { return shards(a) == 1024; }));
  here.store->stop();
  CHECK(soon([&] { return !a.keys->status().serving; }));
  here.store->start();
  CHECK(soon([&] { return a.keys->status().serving && shards(a) == 1024; }));
}

TEST_CASE("a handler may block, finish later or fail, without delaying other keys") {
  world here;
  std::promise<void> unblock;
  std::promise<lifering::key_handler::completion> deferred;
  const auto acquire = [&, blocker = unblock.get_future().share()](
                           const tenure& held, lifering::key_handler::completion done) {
    if (held.key() == "throws") throw std::runtime_error("no database");
    if (held.key() == "later") return deferred.set_value(done);
    if (held.key().starts_with("blocks")) blocker.wait();
    if (held.key() != "forgets") done();
  };
  test_member a(here, "a", {.acquire = acquire}, {.lease = 500ms, .handler_timeout = 1h});
  for (int i = 0; i < 20; ++i)
    CHECK(a.keys->keep_active("blocks " + std::to_string(i)));
  CHECK(a.keys->enter("quick", long_timeout));
  CHECK(a.keys->enter("throws", long_timeout).message() == "no database");
  CHECK(a.keys->enter("forgets", long_timeout).error() == errc::canceled);
  CHECK(a.keys->keep_active("later"));
  const auto done = deferred.get_future().get();
  CHECK(!a.keys->enter("later", 10ms));
  done();
  CHECK(a.keys->enter("later", long_timeout));
  unblock.set_value();
  CHECK(eventually([&] { return a.keys->status().acquired == 22; }, long_timeout));
  CHECK_THAT(lifering::to_prometheus(lifering::monitor(a.member).stats()),
             Catch::Matchers::ContainsSubstring("ownership_active_keys{group=\"ownership\"} 22"));
  const lifering::held_keys listed = lifering::member_diagnostics(a.member).list_held_keys(5).at(0);
  CHECK((listed.service == "ownership" && listed.total == 22 && listed.keys.size() == 5));
}

using entry_result = lifering::result<lifering::entry>;

/// A callback that can't be copied, and the error that it will get.
auto recording_error(std::future<std::error_code>& ended) {
  std::promise<std::error_code> promise;
  ended = promise.get_future();
  return [promise = std::move(promise)](auto got) mutable { promise.set_value(got.error()); };
}

bool is_ready(const std::future<std::error_code>& ended, std::chrono::milliseconds within) {
  return ended.wait_for(within) == std::future_status::ready;
}

TEST_CASE(
    "if the member already holds the key, enter() runs its callback inline and allocates no "
    "memory") {
  world here;
  test_member a(here, "a", {});
  const std::string key(100, 'k');
  const std::array<char, 200> large_capture{};
  // A stall that exceeds the lease pauses the key, and the call then has to wait.
  const bool ran_inline = eventually(
      [&] {
        REQUIRE(a.keys->enter(key, long_timeout));
        const auto ran_on = std::make_shared<std::atomic<std::thread::id>>();
        const std::size_t before = lifering_test::allocations;
        a.keys->enter(key, [ran_on, large_capture](entry_result got) {
          if (got && got->guard && large_capture[0] == 0) *ran_on = std::this_thread::get_id();
        });
        return lifering_test::allocations == before && *ran_on == std::this_thread::get_id();
      },
      long_timeout);
  CHECK(ran_inline);
}

TEST_CASE("a callback may call enter() again, a million times in a row") {
  world here;
  std::promise<int> ended;
  int left = is_sanitized ? 50'000 : 1'000'000;
  std::function<void(entry_result)> again;
  test_member a(here, "a", {});
  again = [&](entry_result got) {
    if (!got || --left == 0) return ended.set_value(left);
    a.keys->enter("key", long_timeout, again);
  };
  a.keys->enter("key", long_timeout, again);
  CHECK(ended.get_future().get() == 0);
}

TEST_CASE("a canceled call no longer counts against the limit of waiting calls") {
  world here;
  here.store->stop();
  std::atomic<int> canceled = 0;
  test_member a(here, "a", {});
  std::vector<lifering::pending_call> calls;
  for (int i = 0; i < 65536; ++i) {
    calls.push_back(a.keys->enter(
        "key", 1h, [&](entry_result got) { canceled += got.error() == errc::canceled; }));
  }
  CHECK(a.keys->enter("key", 0ms).error() == errc::busy);
  calls.front().cancel();
  calls.front().cancel();
  CHECK(a.keys->enter("key", 0ms).error() == errc::unreachable);
  a.keys.reset();
  CHECK(canceled == 1);
}

TEST_CASE("neither a stuck handler nor a slow listener delays a callback") {
  world here;
  std::promise<void> unblock;
  std::atomic<int> blocked = 0;
  const auto block = [&blocked, blocker = unblock.get_future().share()] {
    ++blocked;
    blocker.wait();
  };
  std::promise<lifering::key_handler::completion> deferred;
  const auto acquire = [&](const tenure& held, lifering::key_handler::completion done) {
    if (held.key() == "later") return deferred.set_value(done);
    block();
    done();
  };
  test_member a(here, "a", {.acquire = acquire}, {.lease = 500ms, .handler_timeout = 1h});
  CHECK(a.keys->keep_active("stuck"));
  CHECK(eventually([&] { return blocked == 1; }, long_timeout));
  a.member.on_event([&](const lifering::event&) { block(); });
  a.member.update({.weight = 2});
  CHECK(eventually([&] { return blocked == 2; }, long_timeout));

  std::future<std::error_code> ended;
  a.keys->enter("later", 1h, recording_error(ended));
  deferred.get_future().get()();
  CHECK(is_ready(ended, long_timeout));
  unblock.set_value();
  CHECK(!ended.get());
}

TEST_CASE(
    "a waiting call ends on a timeout, on cancel(), on success, or when the object is destroyed") {
  const bool enters = GENERATE(true, false);
  world here;
  here.store->stop();
  test_member a(here, "a", {});
  std::future<std::error_code> ended;
  const auto call = [&](std::chrono::milliseconds timeout) {
    return enters ? a.keys->enter("key", timeout, recording_error(ended))
                  : a.keys->wait_balanced(timeout, recording_error(ended));
  };
  call(20ms);
  CHECK(ended.get() == (enters ? errc::unreachable : errc::timed_out));
  call(1h).cancel();
  CHECK(ended.get() == errc::canceled);
  const lifering::pending_call last = call(std::chrono::milliseconds::max());
  if (GENERATE(true, false)) {
    here.store->start();
    CHECK(!ended.get());
  } else {
    a.keys.reset();
    REQUIRE(is_ready(ended, 0ms));
    CHECK(ended.get() == errc::stopped);
  }
  last.cancel();
}

TEST_CASE(
    "a stuck `release` is reported and fails the leave, and the destructor doesn't wait for it") {
  // A leave waits for the report of lost keys for an eighth of its timeout, and at most 1 s. A
  // stall can thus make it time out, so further attempts allow the full second.
  std::chrono::seconds timeout = 2s;
  CHECK(eventually([&timeout] {
    world here;
    std::promise<void> unblock;
    const auto has_ended = std::make_shared<std::atomic<bool>>(false);
    const auto release = [has_ended, blocker = unblock.get_future().share()](const tenure&) {
      blocker.wait();
      *has_ended = true;
    };
    test_member a(here, "a", {.release = release}, {.lease = 500ms, .release_timeout = 1s});
    REQUIRE(a.keys->enter("acme", long_timeout));
    CHECK(lifering::member_diagnostics(a.member).list_held_keys(5).at(0).keys.at(0).key == "acme");
    const std::error_code error = a.member.leave(std::exchange(timeout, 8s)).error();
    CHECK((error == errc::keys_lost || error == errc::timed_out));
    const bool is_stuck = eventually([&] {
      return a.keys->status().active_keys == 0 || here.log.contains("\"acme\" is stuck");
    });
    CHECK(is_stuck);
    const bool has_begun = a.keys->status().stuck_keys == 1;  // Unless the machine has stalled.
    a.keys.reset();
    unblock.set_value();
    if (has_begun) CHECK(eventually([&] { return has_ended.use_count() <= 2; }));
    return error == errc::keys_lost;
  }));
}

TEST_CASE("thousands of keys are acquired from several threads concurrently", "[long]") {
  world here;
  test_member a(here, "a", {});
  const auto enter_all = [&] {
    for (int key = 0; key < 3000; ++key)
      a.keys->enter(std::to_string(key), long_timeout).or_throw();
  };
  auto other = std::async(std::launch::async, enter_all);
  enter_all();
  other.get();
  CHECK(a.keys->status().acquired == 3000);
}

TEST_CASE("a forked child can destroy an ownership object without hanging") {
  if (is_sanitized) return lifering_test::note_skipped("a sanitizer's locks don't survive a fork");
  world here;
  test_member a(here, "a", {});
  REQUIRE(a.keys->enter("key", long_timeout));
  const pid_t child = ::fork();
  if (child == 0) {
    ::alarm(60);
    a.keys.reset();
    ::_exit(0);
  }
  int status = -1;
  ::waitpid(child, &status, 0);
  CHECK(status == 0);
}

TEST_CASE("the constructor throws for invalid arguments, and leaves the member unchanged") {
  world here;
  test_member a(here, "a", {});
  const auto constructing = [&](auto store, lifering::ownership_options settings) {
    return thrown_by([&] { return lifering::ownership(a.member, store, {}, settings).status(); });
  };
  CHECK(constructing(here.store, {}) == errc::name_in_use);
  a.member.update({.services = {{"web", "10.0.0.1:80"}}});
  CHECK(constructing(here.store, {.name = "web"}) == errc::name_in_use);
  CHECK(constructing(nullptr, {.name = "jobs"}) == errc::invalid_option);
  CHECK(constructing(here.store, {.name = "jobs", .lease = 99ms}) == errc::invalid_option);
  CHECK(!constructing(here.store, {.name = "jobs"}));
  CHECK(
      thrown_by([&] {
        const lifering::ownership_handlers never_stopped{.start = [](const tenure&) {}};
        return lifering::ownership(a.member, here.store, never_stopped, {.name = "jobs"}).status();
      }) == errc::invalid_option);
}

TEST_CASE("a placement that ownership can't follow is rejected with the reason") {
  const auto error_with = [](const lifering::placement_options& placement) -> std::string {
    world here;
    here.placement = placement;
    try {
      const test_member a(here, "a", {});
    } catch (const std::system_error& error) {
      CHECK(error.code() == errc::invalid_placement);
      return error.what();
    }
    return {};
  };
  using Catch::Matchers::ContainsSubstring;
  CHECK(error_with({.segment_bits = 16}).empty());
  CHECK_THAT(error_with({.segment_bits = 17}),
             ContainsSubstring("segment_bits of at most 16, but the cluster uses 17"));
  CHECK_THAT(error_with(lifering::placement_options::mixed()),
             ContainsSubstring("requires the slots placement, but the cluster uses mixed"));
  CHECK_THAT(error_with({.hash = [](std::string_view) { return 0U; }, .hash_id = 1}),
             ContainsSubstring("requires the default hash function"));
}

TEST_CASE("validate() enforces the documented range of each option") {
  using options = lifering::ownership_options;
  const auto has_range = [](auto option, auto least, auto most) {
    const auto is_valid = [&](auto value) {
      options given;
      given.*option = value;
      return !given.validate();
    };
    return is_valid(least) && is_valid(most) && !is_valid(--least) && !is_valid(++most);
  };
  CHECK(has_range(&options::lease, 100ms, 60'000ms));
  CHECK(has_range(&options::release_timeout, 1ms, 3'600'000ms));
  CHECK(has_range(&options::handler_timeout, 1ms, 3'600'000ms));
  CHECK(has_range(&options::idle_timeout, 10ms, 31'556'952'000ms));
  CHECK(has_range(&options::max_threads, 1U, 10'000U));
  for (const std::size_t size : {0U, 1U, 64U, 65U})
    CHECK(!options{.name = std::string(size, 'n')}.validate() == (size == 1 || size == 64));
  CHECK(to_string(options{}) == "\"ownership\" with a lease of 4000 ms");
}

TEST_CASE("an invalid key returns an error instead of throwing, since it comes from a client") {
  const auto [size, code] =
      GENERATE(table<std::size_t, errc>({{0, errc::empty_key}, {65536, errc::message_too_large}}));
  const std::string key(size, 'k');
  world here;
  test_member a(here, "a", {});
  CHECK(a.keys->enter(key).error() == code);
  CHECK(a.keys->enter(key).message().size() < 200);
  CHECK(a.keys->keep_active(key).error() == code);
  CHECK(a.keys->deactivate(key).error() == code);
  CHECK(a.keys->keep_active(std::string(65535, 'k')));
}

}  // namespace
}  // namespace lifering_test::holders
