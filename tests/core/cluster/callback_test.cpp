// The promises of <lifering/callback.hpp>, and what may be done inside of listeners and callbacks.
#include <future>
#include <latch>

#include "cluster/facade_support.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/held.hpp"
#include "support/members/log_recorder.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;
using lifering::event;

namespace {

/// Calls every function inside of a listener or a callback.
void call_everything(cluster& member) {
  const monitor watch(member);
  const messenger messages(member);
  CHECK(member.members().size() >= 1);
  CHECK(member.ring().size() >= 1);
  CHECK(member.owner("key").has_value());
  CHECK_FALSE(member.owners("key", 2).empty());
  static_cast<void>(member.owns("key"));
  static_cast<void>(member.self());
  static_cast<void>(watch.agreement());
  static_cast<void>(watch.stats());
  static_cast<void>(watch.local_address());
  static_cast<void>(watch.tombstones());
  member.on_event({});      // ignored
  messages.on_message({});  // ignored
  CHECK_NOTHROW(lifering::detail::open_port(member));
  CHECK_NOTHROW(member.update({.weight = 1, .metadata = "from inside", .service = "from inside"}));
  CHECK_NOTHROW(member.drain());
  CHECK_NOTHROW(member.serve());
  CHECK_NOTHROW(watch.set_health(true));
  CHECK(watch.running());  // On a stopped member, those calls would have done nothing.
  CHECK(messages.broadcast("from inside"));
  CHECK(messages.send("nobody", "from inside").error() == errc::unknown_member);
  monitor(member).join({}, ignore_result);
  messages.send_reliably("nobody", "from inside", ignore_result);

  CHECK(watch.wait_for(1, 1s));
  CHECK(messages.send_reliably("nobody", "from inside").error() == errc::unknown_member);
  CHECK(watch.force_leave("nobody").error() == errc::unknown_member);
  CHECK(member.await_agreement(patience));
  const auto join_error = monitor(member).join().error();
  CHECK((!join_error || join_error == errc::busy));
  CHECK(member.leave());
}

/// Calls that complete immediately, each made from the callback of the one before.
struct chain {
  void next() {
    if (std::this_thread::get_id() != caller) {
      const auto frame = -reinterpret_cast<std::intptr_t>(__builtin_frame_address(0));
      shallowest = std::min(shallowest, frame);
      deepest = std::max(deepest, frame);
    }
    if (remaining-- == 0) return ended.set_value();
    monitor(member).wait_for(1, 1h, [this](bool) { next(); });
  }
  const cluster& member;
  int remaining;
  std::promise<void> ended{};
  const std::thread::id caller = std::this_thread::get_id();
  /// The extent of the stack on the thread of the callbacks, in bytes.
  std::intptr_t shallowest = INTPTR_MAX;
  std::intptr_t deepest = INTPTR_MIN;
};

int plain_calls = 0;
void plain_function(bool) {
  ++plain_calls;
}

}  // namespace

TEST_CASE(
    "if a result is available immediately, the callback runs inline, and may be any kind of "
    "callable",
    "[callback]") {
  cluster member(member_options("a"));
  const monitor watch(start_serving(member));
  plain_calls = 0;
  const std::function<void(bool)> constant = plain_function;
  watch.wait_for(1, 1h, plain_function);
  watch.wait_for(1, 1h, &plain_function);
  watch.wait_for(1, 1h, constant);
  watch.wait_for(1, 1h, [one = std::make_unique<int>(1)](auto) { plain_calls += *one; }).cancel();
  CHECK(plain_calls == 4);
  CHECK_THROWS_AS(watch.wait_for(1, 1h, [](bool) { throw 7; }), int);
}

TEST_CASE("a long chain of calls that complete inline doesn't overflow the stack", "[callback]") {
  auto member = std::make_unique<cluster>(member_options("a"));
  chain calls{start_serving(*member), 100'000};
  auto ended = calls.ended.get_future();
  calls.next();
  REQUIRE(ended.wait_for(patience) == std::future_status::ready);
  member.reset();
  CHECK(calls.remaining == -1);
  REQUIRE(calls.deepest > calls.shallowest);
  CHECK(calls.deepest - calls.shallowest < 100'000);
}

TEST_CASE(
    "the cluster's destructor waits for a whole chain of calls that a pending callback starts",
    "[callback]") {
  std::optional<cluster> member(member_options("a"));
  chain calls{start_serving(*member), 1000};
  auto ended = calls.ended.get_future();
  monitor(*member).wait_for(2, 1h, [&](bool) { calls.next(); });
  member.reset();
  CHECK(ended.wait_for(0s) == std::future_status::ready);
}

TEST_CASE("a completion callback runs even while an event listener is blocked", "[callback]") {
  std::latch stuck(1);
  std::latch release(1);
  cluster first(member_options("a"));
  first.on_event([&](const lifering::connectivity_event& change) {
    if (change.connectivity == lifering::connectivity::alone && !stuck.try_wait())
      stuck.count_down();
    release.wait();
  });
  first.serve();
  stuck.wait();
  std::future<bool> has_two;
  monitor(first).wait_for(2, 1h, into(has_two));
  cluster second(member_options("b"));
  monitor(start_serving(second)).join(seeds_of(first)).or_throw();
  CHECK(has_two.wait_for(patience) == std::future_status::ready);
  release.count_down();
  CHECK(has_two.get());
}

TEST_CASE(
    "a pending call's callback runs exactly once if it is canceled or its cluster is destroyed",
    "[callback]") {
  std::atomic<int> calls{0};
  std::atomic<bool> is_elsewhere{false};
  const auto count = [&, caller = std::this_thread::get_id()](bool has_enough) {
    is_elsewhere = std::this_thread::get_id() != caller;
    calls += has_enough ? 100 : 1;
  };
  lifering::pending_call call;
  {
    cluster member(member_options("a"));
    const monitor watch(start_serving(member));
    CHECK_FALSE(watch.wait_for(2, 1ms));
    call = watch.wait_for(2, 1h, count);
    if (GENERATE(false, true)) {
      call.cancel();
      call.cancel();
      CHECK(eventually([&] { return calls == 1; }));
    }
  }
  call.cancel();
  CHECK(calls == 1);
  CHECK(is_elsewhere);
}

TEST_CASE("after a join is canceled, the member can join through another seed", "[callback]") {
  cluster unresponsive(member_options("unresponsive")), seed(member_options("seed"));
  const freezer frozen(start_serving(unresponsive));
  cluster member(member_options("a"));
  std::future<lifering::result<>> joined;
  monitor(start_serving(member)).join(seeds_of(unresponsive), 10min, into(joined)).cancel();
  CHECK(joined.get().error() == errc::canceled);
  CHECK(monitor(member).join(seeds_of(start_serving(seed))));
}

TEST_CASE("a caller's mistake throws an exception, and the callback is not called", "[callback]") {
  bool called = false;
  {
    cluster member(member_options("a"));
    const auto note = [&](const lifering::result<>&) { called = true; };
    CHECK(thrown_by([&] { monitor(member).join({"a b"}, note); }) == errc::invalid_seed);
  }
  CHECK_FALSE(called);
}

TEST_CASE("a blocking call on the protocol's thread throws would_deadlock", "[callback]") {
  std::promise<std::error_code> thrown;
  cluster member(member_options("a"));
  lifering::cluster_detail::post_to_protocol_thread(start_serving(member), [&] {
    thrown.set_value(thrown_by([&] { return member.await_agreement(); }));
  });
  CHECK(thrown.get_future().get() == errc::would_deadlock);
}

TEST_CASE("the operations that change a member or its pins also work with a callback",
          "[callback]") {
  cluster first(member_options("a"));
  cluster second(member_options("b"));
  monitor(start_serving(second)).join(seeds_of(start_serving(first))).or_throw();
  const lifering::routing pins(second);
  std::future<lifering::result<>> done;
  pins.pin("key", "a", patience, into(done));
  CHECK(done.get());
  CHECK(second.owner("key")->name == "a");
  pins.unpin("key", patience, into(done));
  CHECK(done.get());
  CHECK(pins.pins().empty());
  pins.pin("", "a", into(done));
  CHECK(done.get().error() == errc::empty_key);
  pins.dedicate("a", true, into(done));
  CHECK(done.get());
  CHECK(first.self().claims.dedicated);
  pins.dedicate("a", false, patience, into(done));
  CHECK(done.get());
  CHECK(!first.self().claims.dedicated);
  monitor(second).force_leave("a", into(done));
  CHECK(done.get().error() == errc::unknown_member);
  second.drain(into(done));
  CHECK(done.get());
  CHECK(lifering_test::held(second.ring()).find("b") == nullptr);
  std::future<lifering::result<>> agreed;
  second.await_agreement(patience, into(agreed));
  CHECK(agreed.get());
  CHECK(lifering_test::held(first.ring()).find("b") == nullptr);
  second.update({.metadata = "new"}, into(done));
  CHECK(done.get());
  CHECK(second.self().metadata == "new");
  std::future<lifering::result<>> left;
  second.leave(into(left));
  left.wait();
  second.await_agreement(into(agreed));
  CHECK(agreed.get().error() == errc::stopped);
  second.stop();
  second.serve(into(done));
  CHECK(done.get().error() == errc::stopped);
}

/// The places where a member calls the application.
enum class call_site { in_event, in_message, in_completion };

/// Runs `act` once at that call site of `member`, which `peer` helps to reach.
struct caller {
  explicit caller(call_site where, std::function<void(cluster&)> act) {
    auto once = [this, act = std::move(act), called = std::make_shared<bool>(false)] {
      if (std::exchange(*called, true)) return;
      act(*member);
      done.set_value();
    };
    if (where == call_site::in_event)
      member->on_event([once](const lifering::ring_event&) { once(); });
    if (where == call_site::in_message) {
      messenger(*member).on_message([once](const lifering::message&) { once(); });
    }
    member->serve();
    if (where == call_site::in_completion) call_later(*member, once);
    if (where == call_site::in_message) {
      monitor(start_serving(peer)).join(seeds_of(*member)).or_throw();
      messenger(peer).send("a", "now").or_throw();
    }
  }

  bool is_done() { return done.get_future().wait_for(patience) == std::future_status::ready; }

  std::promise<void> done;
  std::unique_ptr<cluster> member = std::make_unique<cluster>(member_options("a"));
  cluster peer{member_options("peer")};
};

TEST_CASE("every call works inside every listener and callback", "[callback]") {
  const auto where = GENERATE(call_site::in_event, call_site::in_message, call_site::in_completion);
  caller site(where, call_everything);
  REQUIRE(site.is_done());
  CHECK(site.member->self().metadata == "from inside");
}

TEST_CASE("a cluster object may be stopped or destroyed inside every listener and callback",
          "[callback]") {
  const auto where = GENERATE(call_site::in_event, call_site::in_message, call_site::in_completion);
  SECTION("stopped") {
    caller site(where, [](cluster& member) { member.stop(); });
    REQUIRE(site.is_done());
    site.member->stop();
  }
  SECTION("destroyed") {
    std::promise<caller*> constructed;
    caller site(where, [constructed = constructed.get_future().share()](cluster&) {
      constructed.get()->member.reset();
    });
    constructed.set_value(&site);
    REQUIRE(site.is_done());
    CHECK_FALSE(site.member);
  }
}

TEST_CASE(
    "stop() inside a callback doesn't deadlock with a listener that is waiting for that callback",
    "[callback]") {
  std::promise<void> entered, stopped, returned;
  std::future_status waited = std::future_status::timeout;
  cluster member(member_options("a"));
  member.on_event([&, is_first = true](const event&) mutable {
    if (!std::exchange(is_first, false)) return;
    entered.set_value();
    waited = stopped.get_future().wait_for(patience);
  });
  member.serve();
  entered.get_future().wait();
  call_later(member, [&] {
    member.stop();
    stopped.set_value();
    returned.set_value();
  });
  returned.get_future().wait();
  member.stop();
  CHECK(waited == std::future_status::ready);
}

TEST_CASE("a listener may destroy the object before start() has returned", "[callback]") {
  for (int i = 0; i < 50; ++i) {
    std::promise<void> gone;
    auto member = std::make_unique<cluster>(member_options("a"));
    member->on_event([&](const event&) {
      member.reset();
      gone.set_value();
    });
    lifering::detail::open_port(*member);
    REQUIRE(gone.get_future().wait_for(patience) == std::future_status::ready);
  }
}

TEST_CASE("a callback that throws on the library's thread is counted and logged", "[callback]") {
  log_recorder log;
  auto options = member_options("a");
  options.log = log.sink();
  cluster member(options);
  monitor(member).set_log_level(lifering::log_level::error);
  call_later(start_serving(member), [] { throw std::runtime_error("here"); });
  CHECK(eventually([&] { return stat(member, "callbacks_thrown") == 1; }));
  CHECK(
      eventually([&] { return log.contains("An application callback threw an exception: here"); }));
}

TEST_CASE("the destructor waits for a running listener, and no listener runs after it",
          "[callback]") {
  std::atomic<bool> inside{false};
  std::atomic<bool> destroyed{false};
  std::atomic<bool> too_late{false};
  {
    cluster member(member_options("a"));
    member.on_event([&](const event&) {
      inside = true;
      std::this_thread::sleep_for(50ms);
      if (destroyed) too_late = true;
    });
    member.serve();
    REQUIRE(eventually([&] { return inside.load(); }));
  }
  destroyed = true;
  CHECK_FALSE(too_late);
}

TEST_CASE("listener::remove() waits for a running call, for every kind of listener", "[callback]") {
  const std::string kind = GENERATE("event", "ring", "message", "query");
  CAPTURE(kind);
  std::atomic<int> begun = 0, returned = 0;
  const auto slow = [&](const auto&) {
    ++begun;
    std::this_thread::sleep_for(50ms);
    ++returned;
  };
  pair_of_members both;
  const lifering::listener listening =
      kind == "event"     ? both.first.on_event(slow)
      : kind == "ring"    ? lifering::routing(both.first, "history").on_change(slow)
      : kind == "message" ? messenger(both.first).on_message(slow)
                          : messenger(both.first).on_query("topic", slow);
  both.second.update({.services = {{"history", "b:1"}}});
  messenger(both.second).send_reliably("a", "hello", ignore_result);
  messenger(both.second).query({"topic"}, ignore_result);
  REQUIRE(eventually([&] { return begun > 0; }));
  listening.remove();
  CHECK(returned == begun);
}
