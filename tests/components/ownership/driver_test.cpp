// Tests that the I/O driver of lifering::ownership passes every input and option to its state
// machines, and performs all of their effects. The simulator has its own driver, so it can't cover
// this.
#include <atomic>
#include <future>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/routing.hpp>
#include <lifering/ownership/testing.hpp>
#include <thread>

#include "internal/host.hpp"
#include "internal/member_diagnostics.hpp"
#include "ownership/test_member.hpp"
#include "support/assertions/attempts.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/thrown_by.hpp"
#include "support/inspection/idle.hpp"
#include "support/members/members.hpp"

namespace lifering_test::holders::driver {
namespace {

bool eventually_holds(test_member& member, const std::string& key) {
  return eventually([&] { return bool(member.keys->enter(key).value_or({}).guard); }, long_timeout);
}

/// A ring is published a moment before its members, and a member without a lease is in neither.
bool eventually_pins(test_member& requester, const std::string& to) {
  const lifering::routing pins(requester.member, "ownership");
  return eventually([&] { return bool(pins.pin("key", to, long_timeout)); }, long_timeout);
}

/// Adds services until the member has no room for another.
void fill_services(lifering::cluster& member) {
  int name = 0;
  for (const std::size_t size : {200U, 10U, 1U}) {
    const std::string filler(size, 'x');
    while (!thrown_by([&] { member.update({.services = {{std::to_string(++name), filler}}}); }))
      REQUIRE(name < 1000);
  }
}

TEST_CASE(
    "a new member waits one lease duration, and derives its first fencing token from the wall "
    "clock") {
  const auto wall_clock = [] {
    return static_cast<std::uint64_t>(std::chrono::system_clock::now().time_since_epoch() / 1ms);
  };
  world here;
  const std::uint64_t began = wall_clock();
  test_member a(here, "a", {}, {.lease = 700ms});
  const std::uint64_t term =
      a.keys->enter("key", long_timeout).or_throw().guard->fencing_token() >> 20;
  CHECK(wall_clock() >= began + 700);
  CHECK(term >= began);
  CHECK(term <= wall_clock());
}

TEST_CASE(
    "a key's job is stopped and its state is destroyed after deactivation, idleness, loss or a "
    "leave") {
  const std::string end = GENERATE("deactivate", "idle", "loss", "leave");
  CAPTURE(end);
  world here;
  std::atomic<int> running = 0, stopped_without_request = 0;
  std::atomic<bool> is_destroyed = false;
  std::optional<test_member> a;
  const auto acquire = [&](const tenure& held) {
    held.state() = std::shared_ptr<void>(nullptr, [&](void*) {
      static_cast<void>(a->keys->status());  // This would deadlock under a lock.
      is_destroyed = true;
    });
  };
  const auto stop = [&](const tenure& held) {
    stopped_without_request += !held.stop_token().stop_requested();
    --running;
  };
  const auto connection = here.store->connect();
  here.store_of_next = connection;
  a.emplace(
      here, "a", lifering::ownership_handlers{acquire, {}, [&](auto&) { ++running; }, stop},
      lifering::ownership_options{.lease = 500ms, .idle_timeout = end == "idle" ? 10ms : 0ms});
  REQUIRE(a->keys->enter("key", long_timeout));
  if (end == "deactivate") CHECK(a->keys->deactivate("key"));
  if (end == "leave") static_cast<void>(a->member.leave(long_timeout));
  if (end == "loss") {
    connection->stop();
    here.store_of_next = here.store;
    test_member b(here, "b", {});
    CHECK(eventually_holds(b, "key"));
    connection->start();
  }
  CHECK(eventually([&] { return is_destroyed.load(); }, long_timeout));
  CHECK(running == 0);
  CHECK(stopped_without_request == 0);
  CHECK((a->metric("lost_total") > 0) == (end == "loss"));
}

TEST_CASE("during a store outage a member stays ready and keeps its keys, but stops their jobs") {
  world here;
  auto handlers = here.handlers_of("a");
  handlers.start = [&](const tenure&) { here.journal.sink()(0, "start"); };
  handlers.stop = [&](const tenure&) { here.journal.sink()(0, "stop"); };
  test_member a(here, "a", handlers);
  const lifering::guard guard = a.keys->enter("key", long_timeout).or_throw().guard;
  const std::stop_token first = guard->stop_token();
  REQUIRE(eventually([&] { return a.report().available; }));
  here.store->stop();
  CHECK(eventually([&] {
    return a.keys->enter("key", 10ms).message().find("is stopped") != std::string::npos;
  }));
  CHECK(eventually([&] { return !guard->valid() && !a.report().settled_in; }));
  CHECK(eventually([&] { return a.metric("serving") == 0 && first.stop_requested(); }));
  CHECK(a.report().available);
  here.store->start();
  const lifering::guard later = a.keys->enter("key", long_timeout).or_throw().guard;
  CHECK(later->fencing_token() == guard->fencing_token());
  CHECK(eventually([&] { return guard->valid() && !guard->stop_token().stop_requested(); }));
  CHECK(a.metric("lost_total") == 0);
  lines called = here.journal.lines();
  called.resize(4);  // A stall of the machine may have added a pause.
  CHECK(called == lines{"a acquire", "start", "stop", "start"});
}

TEST_CASE("a member is degraded while the `start` handler of a job fails") {
  world here;
  std::atomic<bool> fails = true;
  const auto start = [&](const tenure&) {
    if (fails) throw std::runtime_error("no queue");
  };
  test_member a(here, "a", {.start = start, .stop = [](const tenure&) {}});
  CHECK(a.keys->keep_active("job"));
  CHECK(eventually([&] {
    const lifering::component_report report = a.report();
    return report.degraded &&
           report.summary.ends_with("start handler failed for key \"job\": no queue");
  }));
  fails = false;
}

TEST_CASE(
    "an error code from `acquire` reaches the caller of enter(), whether it is thrown or "
    "returned") {
  world here;
  const auto full = std::make_error_code(std::errc::no_space_on_device);
  std::optional<lifering::key_handler::completion> kept;
  const auto acquire = [&](const tenure& held, lifering::key_handler::completion done) {
    if (held.key() == "code") kept = done;  // It is not awaited after an exception.
    if (held.key() == "code") throw std::system_error(full);
    if (held.key() == "no code") throw std::system_error(std::error_code());
    if (held.key() == "number") throw 7;
    if (held.key() == "result") done(lifering::failure(full, "the first report counts"));
    done();
    if (held.key() == "late") throw std::system_error(full);
  };
  test_member a(here, "a", {.acquire = acquire});
  for (const char* key : {"code", "result", "late"})
    CHECK(a.keys->enter(key, long_timeout).error() == full);
  for (const char* key : {"no code", "number"})
    CHECK(a.keys->enter(key, long_timeout).error() == std::errc::io_error);
  CHECK(a.keys->status().acquired == 0);
}

TEST_CASE("`release` is not called if the lease expires while `stop` is running") {
  // A leave waits for the report of lost keys for an eighth of its timeout, and at most 1 s. A
  // stall can thus make it time out, so further attempts allow the full second.
  std::chrono::seconds timeout = 2s;
  CHECK(eventually([&timeout] {
    world here;
    auto handlers = here.handlers_of("a");
    handlers.stop = [&](const tenure& held) {
      here.store->stop();
      static_cast<void>(eventually([&] { return !held.valid(); }, long_timeout));
    };
    test_member a(here, "a", handlers);
    REQUIRE(a.keys->enter("key", long_timeout));
    const std::error_code error = a.member.leave(std::exchange(timeout, 8s)).error();
    CHECK((error == errc::keys_lost || error == errc::timed_out));
    CHECK(!here.journal.contains("a release"));
    here.store->start();
    return error == errc::keys_lost;
  }));
}

TEST_CASE("a guard that exceeds release_timeout is invalid before `release` is called") {
  world here;
  lifering::guard late;
  std::atomic<bool> was_valid = false, could_write = false;
  const auto release = [&](const tenure& held) {
    was_valid = late->valid();
    could_write = held.valid();
  };
  test_member a(here, "a", {.release = release}, {.lease = 500ms, .release_timeout = 200ms});
  late = a.keys->enter("key", long_timeout).or_throw().guard;
  CHECK(a.keys->deactivate("key"));
  CHECK(eventually([&] { return a.keys->status().active_keys == 0; }, long_timeout));
  CHECK(!was_valid);
  CHECK(late->stop_token().stop_requested());
  // A stall may invalidate the tenure of any one `release`.
  CHECK(eventually([&] { return a.keys->enter("k") && a.keys->deactivate("k") && could_write; }));
}

TEST_CASE("at most max_threads calls of `acquire` run concurrently") {
  world here;
  std::atomic<int> calls = 0;
  std::promise<void> unblock;
  const auto acquire = [&, blocker = unblock.get_future().share()](const tenure&) {
    ++calls;
    blocker.wait();
  };
  test_member a(here, "a", {.acquire = acquire},
                {.lease = 500ms, .handler_timeout = 1h, .max_threads = 2});
  for (const char* key : {"1", "2", "3", "4"})
    CHECK(a.keys->keep_active(key));
  CHECK(eventually([&] { return calls >= 2; }, long_timeout));
  CHECK(!a.keys->enter("5", 50ms));
  CHECK(calls == 2);
  unblock.set_value();
}

TEST_CASE("a handler that exceeds handler_timeout is reported as stuck, and gets a stop request") {
  world here;
  std::promise<void> unblock;
  const auto acquire = [blocker = unblock.get_future().share()](const tenure& held) {
    blocker.wait();
    static_cast<void>(eventually([&] { return held.stop_token().stop_requested(); }, long_timeout));
  };
  test_member a(here, "a", {.acquire = acquire}, {.lease = 500ms, .handler_timeout = 100ms});
  CHECK(a.keys->keep_active("key"));
  CHECK(eventually([&] { return here.log.contains("\"key\" is stuck"); }, 20s));
  CHECK(eventually([&] {
    const lifering::component_report report = a.report();
    return !report.settled_in && a.metric("stuck_keys") == 1 &&
           report.summary.starts_with("1 active keys, 0 shards moving, the key \"key\" is stuck");
  }));
  unblock.set_value();
  CHECK(eventually([&] { return a.keys->status().stuck_keys == 0; }, 20s));
}

TEST_CASE(
    "a key moves after a pin, a drain or a weight change, or if its holder can't reach the store") {
  world here;
  here.placement.segment_bits = 4;
  const lifering::ownership_options settings{.lease = 1500ms};
  const auto connection_of_a = here.store->connect();
  std::atomic<int> notifications = 0;
  test_member b(here, "b", {}, settings);
  here.store_of_next = connection_of_a;
  test_member a(here, "a", {}, settings);
  lifering::component observer;
  lifering::host observed(b.member, observer);
  observed.on_query("lifering.leases.ownership", [&](auto&) { ++notifications; });
  REQUIRE(eventually([&] { return a.member.ring("ownership").size() == 2; }, long_timeout));
  const auto moves = [&](test_member& from, test_member& to) {
    return eventually_holds(to, "key") && eventually([&] {
             const auto holder = from.keys->enter("key").value_or({}).holder;
             return holder && holder->name == to.member.name();
           });
  };
  REQUIRE(eventually_pins(a, "b"));
  CHECK(moves(a, b));
  REQUIRE(eventually_pins(a, "a"));
  CHECK(moves(b, a));
  a.member.drain();
  CHECK(moves(a, b));
  CHECK(eventually([&] { return a.report().settled_in == lifering::member_phase::draining; }));
  CHECK(eventually([&] { return notifications > 0; }));
  a.member.serve();
  REQUIRE(lifering::routing(a.member, "ownership").unpin("key", long_timeout));
  b.member.update({.weight = 0});
  CHECK(eventually([&] { return a.keys->status().shards == 16; }, long_timeout));
  CHECK(eventually([&] { return b.keys->status().serving && b.keys->status().shards == 0; }));

  const lifering::guard last = a.keys->enter("key", long_timeout).or_throw().guard;
  connection_of_a->stop();
  b.member.update({.weight = 1});
  CHECK(eventually_holds(b, "key"));
  CHECK(!last->valid());
  CHECK(eventually([&] { return b.keys->status().members == 1; }));
  CHECK(eventually(
      [&] { return here.log.contains("info ownership: Revoked the expired lease of"); }));
  connection_of_a->start();
}

TEST_CASE("a member reads the lease store when it is notified, without waiting for its next poll") {
  world here;
  test_member a(here, "a", {}, {.lease = 1min});
  CHECK(eventually([&] {
    static_cast<void>(lifering::messenger(a.member).query({"lifering.leases.ownership"}));
    return a.keys->status().store_requests > 30;
  }));
}

TEST_CASE("a member that can't reach a holder by gossip is degraded, and reports that holder") {
  world here, there;
  there.store_of_next = here.store;
  test_member a(here, "a", {});
  std::optional<test_member> b(std::in_place, there, "b", lifering::ownership_handlers{});
  CHECK(eventually([&] {
    const lifering::component_report report = a.report();
    return report.degraded && report.summary.find("\"b\" has a lease") != std::string::npos;
  }));
  b.reset();
  CHECK(eventually([&] { return !a.report().degraded; }));
}

TEST_CASE(
    "if `release` fails during a drain, the holder reports the key, and its peer reports the "
    "holder") {
  world here;
  std::atomic<bool> fails = true;
  const auto release = [&](const tenure&) {
    if (fails) throw std::runtime_error("no database");
  };
  const lifering::ownership_options settings{.lease = long_lease, .release_timeout = 100ms};
  test_member a(here, "a", {.release = release}, settings), b(here, "b", {}, settings);
  REQUIRE(eventually([&] { return a.member.ring("ownership").size() == 2; }, long_timeout));
  REQUIRE(eventually_pins(a, "a"));
  REQUIRE(eventually_holds(a, "key"));
  a.member.drain();
  CHECK(eventually(
      [&] { return a.report().summary.ends_with("release handler failed for \"key\""); }));
  CHECK(!a.report().settled_in);
  CHECK(eventually([&] {
    return a.metric("shards_moving") == 1 && b.metric("shards_moving") == 1 &&
           b.report().waiting_for == lifering::member_names{"a"};
  }));
  CHECK(eventually([&] {
    return std::ranges::any_of(
        lifering::member_diagnostics(b.member).component_metrics(), [](auto& each) {
          return each.name == "ownership_waiting_for" && each.label("member") == "a";
        });
  }));
  fails = false;
}

TEST_CASE("a member that uses a copy of the lease store detects the mistake by querying a holder") {
  world here;
  test_member a(here, "a", {});
  REQUIRE(eventually_holds(a, "key"));
  const auto head = here.store->get(group_in_store, {"head"}, long_timeout);
  REQUIRE(head->size() == 1);
  here.store_of_next = std::make_shared<lifering::testing::memory_lease_store>();
  REQUIRE(
      here.store_of_next->write(group_in_store, {"head", "", head->front().value}, long_timeout));
  test_member b(here, "b", {});
  CHECK(eventually(
      [&] { return b.keys->status().error_message.find("different copies") != std::string::npos; },
      long_timeout));
}

TEST_CASE("an isolated member hands off its shards three probe intervals after tolerated_outage",
          "[long]") {
  const auto time_to_hand_off = [] {
    world here;  // A member knows that it is isolated after 12 s without a packet.
    here.protocol.probe_interval = 4s;
    here.protocol.probe_timeout = 2s;
    here.protocol.tolerated_outage = 12s;
    here.protocol.suspicion_multiplier = 1;
    here.protocol.suspicion_max_timeout_multiplier = 1;
    test_member a(here, "a", {}, {}), b(here, "b", {}, {}), c(here, "c", {}, {});
    REQUIRE(eventually([&] { return c.keys->status().members == 3; }, long_timeout));
    REQUIRE(c.keys->wait_balanced(long_timeout));
    here.network.partition({"c"});
    const auto began = std::chrono::steady_clock::now();
    CHECK(eventually([&] { return !c.report().available; }, long_timeout));
    const auto took = std::chrono::steady_clock::now() - began;
    CHECK(c.keys->status().shards == 0);
    CHECK(took > 17s);  // The 24 s count from the last packet that it has received.
    return took;
  };
  // After the 24 s, the handoff through the store takes up to one lease of 4 s.
  CHECK(best_time_is_below(29s, time_to_hand_off));
}

TEST_CASE(
    "the ownership destructor fails pending enter() calls, and waits for their callbacks to "
    "return") {
  world here;
  here.store->stop();
  std::atomic<bool> has_returned = false;
  test_member a(here, "a", {});
  a.keys->enter("key", 1h, [&](const auto&) {
    std::this_thread::sleep_for(100ms);
    has_returned = true;
  });
  a.keys.reset();
  CHECK(has_returned);
}

TEST_CASE(
    "an object that is destroyed or fails to construct leaves no metrics or reports in its "
    "member") {
  world here;
  test_member a(here, "a", {});
  a.keys.reset();
  const lifering::member_diagnostics member(a.member);
  CHECK(member.component_metrics().empty());
  a.keys.emplace(a.member, here.store, lifering::ownership_handlers{});
  a.keys.reset();
  fill_services(a.member);
  CHECK(thrown_by([&] { return lifering::ownership(a.member, here.store, {}).status(); }));
  CHECK(member.component_reports().empty());
}

TEST_CASE(
    "an error is logged if the member's service list has no room for the ownership component's "
    "entry") {
  world here;
  here.store->stop();
  test_member a(here, "a", {});
  fill_services(a.member);
  here.store->start();
  CHECK(eventually(
      [&] { return here.log.contains("error ownership: Failed to advertise this member"); }));
}

// The driver also polls four times a second. If it waited for that, ten steps would take 2.5 s.
TEST_CASE("ownership threads wake promptly for a timeout or a drain, and sleep when idle") {
  world here;
  here.placement.segment_bits = 2;
  test_member a(here, "a", {}, {.lease = 2s});
  const auto time_of_ten = [](const std::function<void(int)>& step) {
    const auto began = std::chrono::steady_clock::now();
    for (int count = 0; count < 10; ++count)
      step(count);
    return std::chrono::steady_clock::now() - began;
  };
  lifering::ownership waiting(a.member, here.store, {}, {.name = "waiting", .lease = 1min});
  const auto time_out = [&](int) { static_cast<void>(waiting.wait_balanced(2ms)); };
  const auto drain_or_serve = [&](int count) {
    const bool drains = count % 2 == 0;
    drains ? a.member.drain() : a.member.serve();
    CHECK(eventually([&] { return a.member.ring("ownership").size() == (drains ? 0U : 1U); }));
    CHECK(eventually([&] { return a.keys->status().shards == (drains ? 0U : 4U); }));
  };
  CHECK(eventually([&] { return time_of_ten(time_out) < 1s; }));
  REQUIRE(a.keys->wait_balanced(long_timeout));
  CHECK(eventually([&] { return time_of_ten(drain_or_serve) < 1200ms; }, long_timeout));
  CHECK(eventually(lifering_test::is_process_idle));
}

TEST_CASE(
    "a process that waits for its name holds nothing, degrades nobody, and takes over later") {
  world here;
  test_member a(here, "a", {});
  test_member b(here, "b", {});
  REQUIRE(eventually([&] { return b.keys->status().shards > 0; }, long_timeout));
  auto options = here.network.options("duplicate");
  options.name = "b";
  options.placement = here.placement;
  lifering::cluster duplicate(options);
  lifering::ownership waiting(start_serving(duplicate), here.store, {}, {.lease = 500ms});
  // This takes several lease durations, after which its peers would report it as unreachable.
  REQUIRE(eventually([&] { return waiting.status().store_requests > 40; }, long_timeout));
  CHECK(waiting.status().shards == 0);
  CHECK(eventually([&] { return !a.report().degraded && !b.report().degraded; }));
  CHECK(b.member.leave(long_timeout));
  CHECK(eventually([&] { return waiting.status().shards > 0; }, long_timeout));
}

TEST_CASE("the metrics match the counters in the status") {
  world here;
  const auto acquire = [](const tenure& held) {
    if (held.key().starts_with("bad")) throw std::runtime_error("no such key");
  };
  here.placement.segment_bits = 4;
  test_member a(here, "a", {.acquire = acquire});
  for (const char* key : {"1", "2", "3", "4", "5", "6", "7", "bad 1", "bad 2", "bad 3"})
    static_cast<void>(a.keys->enter(key, long_timeout));
  for (const char* key : {"1", "2"})
    CHECK(a.keys->deactivate(key));
  CHECK(eventually([&] {
    const lifering::ownership_status is = a.keys->status();
    return a.metric("serving") == 1 && a.metric("members") == 1 && a.metric("active_keys") == 5 &&
           a.metric("shards") == 16 && a.metric("released_total") == 2 && is.acquired >= 7 &&
           a.metric("acquired_total") == is.acquired && is.failed >= 3 &&
           a.metric("handler_failures_total") == is.failed && is.store_requests > 0 &&
           a.metric("store_requests_total") == is.store_requests &&
           to_string(is) == "serving (members: 1, active keys: 5, shards moving: 0)";
  }));
}

}  // namespace
}  // namespace lifering_test::holders::driver
