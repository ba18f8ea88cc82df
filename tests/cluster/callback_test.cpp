// What may be done inside of event handlers and completions, on both kinds of threads.
#include <asio/executor_work_guard.hpp>
#include <asio/thread_pool.hpp>
#include <future>
#include <latch>

#include "cluster/facade_support.hpp"
#include "support/catch.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;
using lifering::event;
using lifering::event_kind;
using lifering::member_event;

namespace {

/// An io_context with a thread that runs it.
struct running_context {
  asio::io_context context;
  asio::executor_work_guard<asio::io_context::executor_type> work{context.get_executor()};
  std::thread thread{[this] { context.run(); }};

  ~running_context() {
    work.reset();
    context.stop();
    thread.join();
  }
};

/// Calls every function inside of a handler. `waiting` is what the functions that wait throw.
void call_everything(cluster& member, std::error_code& waiting) {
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
  static_cast<void>(lifering::get_executor(member));
  member.on_event({});      // ignored
  messages.on_message({});  // ignored
  CHECK(thrown_by([&] { member.start(); }) == errc::already_started);
  CHECK_NOTHROW(member.update({.weight = 1, .metadata = "from inside", .service = "from inside"}));
  CHECK_NOTHROW(member.drain());
  CHECK_NOTHROW(member.serve());
  CHECK_NOTHROW(watch.set_health(true));
  CHECK(watch.running());  // On a stopped member, those calls would have done nothing.
  CHECK(messages.broadcast("from inside"));
  CHECK(messages.send("nobody", "from inside").error == errc::unknown_member);
  lifering::async_join(member, {}, ignore_result);
  lifering::async_send_reliably(member, "nobody", "from inside", ignore_result);

  waiting = thrown_by([&] { return watch.wait_for(1, 1s); });
  const auto returned_by = [&](auto call) {
    std::error_code returned;
    CHECK(thrown_by([&] { returned = call().error; }) == waiting);
    return returned;
  };
  const auto unknown = waiting ? std::error_code() : errc::unknown_member;
  CHECK(returned_by([&] { return messages.send_reliably("nobody", "from inside"); }) == unknown);
  CHECK(returned_by([&] { return watch.forget("nobody"); }) == unknown);
  CHECK_FALSE(returned_by([&] { return member.agreed(patience); }));
  const auto join_error = returned_by([&] { return member.join(); });
  CHECK((!join_error || join_error == errc::busy));
  CHECK_FALSE(returned_by([&] { return member.leave(); }));
}

}  // namespace

/// The places where an object on threads of its own calls the application.
enum class call_site { in_event, in_message, in_completion };

/// Runs `act` once at that call site of `member`, which `peer` helps to reach. The member has
/// threads of its own unless it is given a context.
struct caller {
  explicit caller(call_site where, std::function<void(cluster&)> act,
                  asio::io_context* context = nullptr) {
    auto once = [this, act = std::move(act), called = std::make_shared<bool>(false)] {
      if (std::exchange(*called, true)) return;
      act(*member);
      done.set_value();
    };
    auto options = member_options("a");
    member = context != nullptr ? std::make_unique<cluster>(*context, options)
                                : std::make_unique<cluster>(options);
    if (where == call_site::in_event) member->on_event([once](const event&) { once(); });
    if (where == call_site::in_message) {
      messenger(*member).on_message([once](const lifering::message&) { once(); });
    }
    member->start();
    if (where == call_site::in_completion) {
      lifering::async_join(*member, {}, [once](const lifering::result<>&) { once(); });
    }
    if (where == call_site::in_message) {
      peer.start();
      lifering::async_join(peer, seeds_of(*member), [this](const lifering::result<>&) {
        static_cast<void>(messenger(peer).send("a", "now"));
      });
    }
  }

  bool is_done() { return done.get_future().wait_for(patience) == std::future_status::ready; }

  std::promise<void> done;
  std::unique_ptr<cluster> member;
  cluster peer{member_options("peer")};
};

TEST_CASE("every call works inside every callback on the library's own threads", "[callback]") {
  const auto where = GENERATE(call_site::in_event, call_site::in_message, call_site::in_completion);
  std::error_code waiting = errc::busy;
  caller on(where, [&](cluster& member) { call_everything(member, waiting); });
  REQUIRE(on.is_done());
  CHECK_FALSE(waiting);
  CHECK(on.member->self().metadata == "from inside");
}

TEST_CASE("an object may be stopped, and destroyed, inside every callback", "[callback]") {
  const auto where = GENERATE(call_site::in_event, call_site::in_message, call_site::in_completion);
  SECTION("stopped") {
    caller on(where, [](cluster& member) { member.stop(); });
    REQUIRE(on.is_done());
    on.member->stop();
  }
  SECTION("destroyed") {
    std::promise<caller*> made;
    caller on(where, [made = made.get_future().share()](cluster&) { made.get()->member.reset(); });
    made.set_value(&on);
    REQUIRE(on.is_done());
    CHECK_FALSE(on.member);
  }
}

TEST_CASE("on the caller's context every callback may stop or destroy the object", "[callback]") {
  const auto where = GENERATE(call_site::in_event, call_site::in_message, call_site::in_completion);
  const bool destroys = GENERATE(false, true);
  asio::io_context context;
  caller* made = nullptr;
  caller on(
      where,
      [&](cluster& member) {
        if (destroys) {
          made->member.reset();
        } else {
          member.stop();
        }
      },
      &context);
  made = &on;
  context.run();  // Returns as nothing is pending any more.
  REQUIRE(on.is_done());
  CHECK((on.member == nullptr) == destroys);
}

TEST_CASE("inside a handler on the caller's thread waiting calls are refused, the others work",
          "[callback]") {
  asio::io_context context;
  std::error_code waiting;
  bool first = true;
  cluster member(context, member_options("a"));
  member.on_event([&](const event&) {
    if (std::exchange(first, false)) call_everything(member, waiting);
  });
  member.start();
  while (first)
    context.run_one();
  CHECK(waiting == errc::would_deadlock);
  lifering::async_leave(member, [&](const lifering::result<>&) { member.stop(); });
  context.run();
}

TEST_CASE("an object may be stopped inside its own handler", "[callback]") {
  SECTION("on its own threads") {
    std::promise<void> stopped;
    cluster member(member_options("a"));
    member.on_event([&](const event& value) {
      member.stop();
      if (std::holds_alternative<lifering::connectivity_event>(value)) stopped.set_value();
    });
    member.start();
    REQUIRE(stopped.get_future().wait_for(patience) == std::future_status::ready);
    member.stop();
  }
  SECTION("on the caller's") {
    asio::io_context context;
    cluster member(context, member_options("a"));
    member.on_event([&](const event&) { member.stop(); });
    member.start();
    context.run();  // Returns as nothing is pending any more.
    auto error = member.leave().error;
    CHECK(error == errc::stopped);
  }
}

TEST_CASE("an object may be destroyed inside its own handler", "[callback]") {
  SECTION("on its own threads, also before start() has returned") {
    for (int i = 0; i < 50; ++i) {
      std::promise<void> gone;
      auto member = std::make_unique<cluster>(member_options("a"));
      member->on_event([&](const event&) {
        member.reset();
        gone.set_value();
      });
      member->start();
      REQUIRE(gone.get_future().wait_for(patience) == std::future_status::ready);
    }
  }
  SECTION("on the caller's") {
    asio::io_context context;
    auto member = std::make_unique<cluster>(context, member_options("a"));
    member->on_event([&](const event&) { member.reset(); });
    member->start();
    context.run();
    CHECK_FALSE(member);
  }
  SECTION("in a completion on its own threads") {
    std::promise<void> gone;
    auto member = std::make_unique<cluster>(member_options("a"));
    member->start();
    lifering::async_leave(*member, [&](const lifering::result<>&) {
      member.reset();
      gone.set_value();
    });
    REQUIRE(gone.get_future().wait_for(patience) == std::future_status::ready);
  }
}

TEST_CASE("a handler that throws is counted and the next event comes", "[callback]") {
  std::promise<void> joined;
  cluster first(member_options("a"));
  first.on_event([&](const event& value) {
    const auto* change = std::get_if<member_event>(&value);
    if (change != nullptr && change->kind == event_kind::joined) joined.set_value();
    throw 42;
  });
  first.start();
  cluster second(member_options("b"));
  second.start();
  second.join(seeds_of(first)).or_throw();
  REQUIRE(joined.get_future().wait_for(patience) == std::future_status::ready);
  CHECK(eventually([&] { return stat(first, "callbacks_thrown") >= 2; }));
}

TEST_CASE("a completion that throws on the library's thread is counted", "[callback]") {
  cluster member(member_options("a"));
  member.start();
  lifering::async_join(member, {},
                       [](const lifering::result<>&) { throw std::runtime_error("here"); });
  CHECK(eventually([&] { return stat(member, "callbacks_thrown") == 1; }));
}

TEST_CASE("a handler that is stuck holds up neither the membership nor the lookups", "[callback]") {
  std::latch release(1);
  auto options = member_options("a");
  options.limits.event_queue = 16;
  options.ring_gather = 0ms;
  event_memory seen;
  cluster first(options);
  first.on_event([&](const event& value) {
    release.wait();
    seen.add(value);
  });
  first.start();
  cluster second(member_options("b"));
  second.start();
  for (int i = 0; i < 12; ++i) {
    second.join(seeds_of(first)).or_throw();
    REQUIRE(monitor(first).wait_for(2, patience));
    second.leave().or_throw();
    REQUIRE(eventually([&] { return first.members().size() == 1; }));
  }
  second.join(seeds_of(first)).or_throw();
  REQUIRE(monitor(first).wait_for(2, patience));
  CHECK(first.owner("key").has_value());
  release.count_down();
  CHECK(seen.has(event_kind::joined, "b"));
  CHECK(eventually([&] { return stat(first, "events_queued") == 0; }));
  CHECK(stat(first, "events_merged") > 0);
  first.stop();  // Delivers all events.
  std::uint64_t last_number = 0;
  for (const event& each : seen.all()) {
    const auto number = std::visit([](const auto& any) { return any.number; }, each);
    if (std::holds_alternative<member_event>(each)) CHECK(number == last_number + 1);
    last_number = number;
  }
}

TEST_CASE("while handlers are stuck the member probes, answers and takes what is sent to it",
          "[callback][long]") {
  std::latch release(1);
  event_memory seen;
  cluster first(member_options("a"));
  first.on_event([&](const event&) { release.wait(); });
  messenger(first).on_message([&](const lifering::message&) { release.wait(); });
  first.start();
  cluster second(member_options("b"));
  seen.attach(second);
  second.start();
  second.join(seeds_of(first)).or_throw();
  REQUIRE(monitor(first).wait_for(2, patience));
  REQUIRE(eventually([&] { return stat(first, "events_queued") > 0; }));
  // Much longer than it takes to find a silent member failed.
  const auto ours = stat(first, "probes");
  const auto theirs = stat(second, "probes");
  REQUIRE(eventually(
      [&] { return stat(first, "probes") > ours + 16 && stat(second, "probes") > theirs + 16; }));
  // Acknowledged when it is queued.
  auto error = messenger(second).send_reliably("a", "hello").error;
  CHECK_FALSE(error);
  CHECK(first.members().size() == 2);
  const auto all = seen.all();
  CHECK(std::none_of(all.begin(), all.end(), [](const event& each) {
    const auto* change = std::get_if<member_event>(&each);
    return change != nullptr && change->kind == event_kind::failed;
  }));
  release.count_down();
  CHECK(eventually([&] { return stat(first, "messages_delivered") == 1; }));
}

TEST_CASE("no handler runs after the destructor, which waits for the one under way", "[callback]") {
  asio::thread_pool pool(2);
  std::atomic<bool> inside{false};
  std::atomic<bool> destroyed{false};
  std::atomic<bool> too_late{false};
  {
    cluster member(pool.get_executor(), member_options("a"));
    member.on_event([&](const event&) {
      inside = true;
      std::this_thread::sleep_for(50ms);
      if (destroyed) too_late = true;
    });
    member.start();
    REQUIRE(eventually([&] { return inside.load(); }));
  }
  destroyed = true;
  pool.join();
  CHECK_FALSE(too_late);
}

TEST_CASE("on a context that somebody runs, waiting calls work from other threads", "[callback]") {
  running_context on;
  cluster first(on.context, member_options("a"));
  first.start();
  cluster second(on.context, member_options("b"));
  second.start();
  CHECK(second.join(seeds_of(first)).or_throw() == 1);
  CHECK(monitor(first).wait_for(2, patience));
  CHECK(second.leave().or_throw().acknowledged == 1);
  second.stop();
  first.stop();
}

TEST_CASE("a context that nobody runs any more holds up neither stop nor the destructor",
          "[callback]") {
  SECTION("it was stopped") {
    asio::io_context context;
    cluster member(context, member_options("a"));
    member.start();
    context.run_one();
    context.stop();
    member.stop();
  }
  SECTION("it never ran") {
    asio::io_context context;
    cluster member(context, member_options("a"));
    member.start();
  }
  SECTION("it never ran, and stop waits for two seconds in vain") {
    asio::io_context context;
    cluster member(context, member_options("a"));
    member.start();
    std::error_code error;
    member.stop();
    error = member.leave().error;
    CHECK(error == errc::stopped);
    context.run();  // Ends, since nothing is left to do.
    member.stop();
  }
  SECTION("it ends before what was destroyed on it") {
    auto context = std::make_unique<asio::io_context>();
    auto member = std::make_unique<cluster>(*context, member_options("a"));
    member->start();
    for (int i = 0; i < 3; ++i)
      context->run_one();
    std::error_code result;
    lifering::async_join(*member, {"127.0.0.1:1"},
                         [&](const lifering::result<>& joined) { result = joined.error; });
    context->poll();
    member.reset();
    context.reset();
  }
}
