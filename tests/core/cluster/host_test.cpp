// What internal/host.hpp promises to components.
#include <future>
#include <lifering/testing.hpp>

#include "cluster/facade_support.hpp"
#include "internal/host.hpp"
#include "internal/member_diagnostics.hpp"
#include "internal/segments.hpp"
#include "support/assertions/catch.hpp"

namespace host_test {
namespace {

using namespace lifering_test;
using lifering::cluster;
using lifering::host;
using lifering::member_diagnostics;
using lifering::metric;

/// A component whose behaviour the test supplies.
struct scripted_component : lifering::component {
  void on_leave(std::chrono::milliseconds) override { when_leaving(); }
  void add_metrics(std::vector<metric>& all) override {
    when_measured();
    all.push_back({"scripted", "Scripted."});
  }
  std::function<void()> when_leaving = [] {};
  std::function<void()> when_measured = [] {};
};

TEST_CASE(
    "a component is notified when its member leaves, and may detach itself inside the notification",
    "[host]") {
  int calls = 0;
  scripted_component component;
  cluster member(member_options("a"));
  host attached(start_serving(member), component);
  component.when_leaving = [&] {
    ++calls;
    attached.stop();
  };
  CHECK(member.leave(patience));
  CHECK(calls == 1);
  CHECK(member_diagnostics(member).component_metrics().empty());
}

TEST_CASE("a component that has thrown can still be detached", "[host]") {
  scripted_component component;
  component.when_measured = [] { throw std::runtime_error("broken"); };
  cluster member(member_options("a"));
  host attached(member, component);
  CHECK_THROWS_WITH(member_diagnostics(member).component_metrics(), "broken");
  std::async(std::launch::async, [&] { attached.stop(); }).get();
  CHECK(member_diagnostics(member).component_metrics().empty());
}

TEST_CASE("a component that hangs while reporting metrics blocks its own stop(), but not a leave",
          "[host]") {
  std::promise<void> entered, released;
  scripted_component slow, other;
  cluster member(member_options("a"));
  slow.when_measured = [&] {
    entered.set_value();
    released.get_future().wait();
  };
  host of_slow(start_serving(member), slow);
  auto collected = std::async(std::launch::async, [&] { return monitor(member).stats(); });
  entered.get_future().wait();
  host of_other(member, other);
  CHECK(member.leave(patience));
  of_other.stop();
  auto removed = std::async(std::launch::async, [&] { of_slow.stop(); });
  CHECK(removed.wait_for(20ms) == std::future_status::timeout);
  released.set_value();
  removed.get();
  CHECK(std::ranges::count(collected.get(), "scripted", &metric::name) == 1);
  CHECK(member_diagnostics(member).component_metrics().empty());
}

TEST_CASE("pins, claims and dedicated members are exported as metrics, sorted by name", "[host]") {
  auto options = member_options("a");
  options.pins = {"big"};
  cluster member(options);
  REQUIRE(claim_segments(start_serving(member), {7}, /*claims_only=*/true));
  std::string shown;
  for (const metric& sample : member_diagnostics(member).component_metrics())
    shown += to_string(sample) + '\n';
  CHECK(shown == R"(routing_claim{segment="7",member="a"} 1
routing_dedicated{member="a"} 1
routing_pin{key="big",member="a"} 1
)");
  member.drain();
  CHECK(member_diagnostics(member).component_metrics().back().value == 0);
  member.stop();
  CHECK(claim_segments(member, {}).error() == lifering::errc::stopped);
}

TEST_CASE(
    "a query is sent over a stream if a component declares that the query modifies the receiver",
    "[host]") {
  struct : lifering::component {
    bool changes_member(std::string_view topic, std::string_view) const override {
      return topic == "change";
    }
  } component;
  std::promise<std::string> received;
  pair_of_members both;
  const host receiver(both.first, component);
  messenger(both.first).on_query("change", [&](const auto& query) {
    received.set_value(query.payload);
  });
  const host sender(both.second, component);
  const auto streams_before = stat(both.second, "streams_opened");
  sender.query({"change", "now", {"a"}}, patience);
  CHECK(received.get_future().get() == "now");
  both.second.stop();  // Refreshes the metrics.
  CHECK(stat(both.second, "streams_opened") > streams_before);
}

TEST_CASE("a leave reports the errors of all components, with the code of the first", "[host]") {
  lifering::component failed, slow;
  cluster member(member_options("a"));
  const host of_failed(start_serving(member), failed, "failed"), of_slow(member, slow, "slow");
  of_failed.report(
      {{.settled_in = lifering::member_phase::draining,
        .handoff_result = lifering::failure(lifering::errc::keys_lost, "keys were lost")}});
  of_slow.report(lifering::component_report{});
  const auto left = member.leave(20ms);
  CHECK(left.error() == lifering::errc::keys_lost);
  CHECK(left.message().starts_with(
      R"(keys were lost, and timed out waiting for "slow" to complete the handoff)"));
}

TEST_CASE("a leave returns the error of a component's handoff", "[host]") {
  lifering::component failed;
  pair_of_members both(never_failing_options("b"));
  const host of_failed(both.second, failed, "failed");
  of_failed.report(
      {{.settled_in = lifering::member_phase::draining,
        .handoff_result = lifering::failure(lifering::errc::keys_lost, "keys were lost")}});
  CHECK(both.second.leave(patience).message() == "keys were lost");
}

/// Reads each view as soon as it learns of it.
struct view_recorder final : lifering::component {
  explicit view_recorder(const cluster& of, std::string ring = {})
      : member(of), service(std::move(ring)), attached(of, *this) {
    on_view_change();
  }
  void on_view_change() override {
    member.readiness();  // It takes the member's locks.
    const std::lock_guard lock(mutex);
    views.push_back(attached.view(service));
  }
  bool has_seen(auto condition) {
    return eventually([&] {
      const std::lock_guard lock(mutex);
      return condition(views.back());
    });
  }

  const cluster& member;
  const std::string service;
  std::mutex mutex;
  std::vector<lifering::cluster_view> views;
  host attached;
};

TEST_CASE("a component learns of each change under no lock, although a listener blocks", "[host]") {
  lifering::testing::network network;
  cluster a(network.attach(never_failing_options("a")));
  cluster b(network.attach(never_failing_options("b")));
  std::promise<void> release;
  a.on_event(
      [released = release.get_future().share()](const lifering::event&) { released.wait(); });
  view_recorder seen(a);
  a.start().or_throw();
  CHECK(seen.has_seen([](const auto& view) { return view.is_running && view.may_bootstrap; }));
  b.start().or_throw();
  CHECK(seen.has_seen([](const auto& view) {
    return view.ring.size() == 2 && view.connectivity == lifering::connectivity::joined;
  }));
  release.set_value();
  a.stop();
  CHECK(seen.has_seen([](const auto& view) { return !view.is_running; }));
}

TEST_CASE("a view's ring has exactly its serving members", "[host]") {
  const bool is_kept = GENERATE(true, false);
  pair_of_members both(never_failing_options("b"), never_failing_options("a"));
  for (cluster* each : {&both.first, &both.second})
    each->update({.services = {{"api", "address"}}});
  if (is_kept) both.first.ring("api");
  lifering::component any;
  const host attached(both.first, any);
  auto changes = std::async(std::launch::async, [&] {
    for (int i = 0; i < 20; ++i) {
      both.first.drain();
      both.first.serve();
    }
  });
  int mismatches = 0;
  while (changes.wait_for(0s) != std::future_status::ready) {
    for (const std::string service : {"", "api"}) {
      const lifering::cluster_view view = attached.view(service);
      for (const lifering::member& each : view.members)
        mismatches += each.takes_keys(service) != (view.ring.find(each.name) != nullptr);
      mismatches += view.self.takes_keys(service) != (view.ring.find("a") != nullptr);
    }
  }
  CHECK(mismatches == 0);
}

TEST_CASE("a host's destructor withdraws its services, topics and listeners", "[host]") {
  pair_of_members both(never_failing_options("b"), never_failing_options("a"));
  const auto is_handled = [&] {
    return !messenger(both.second).query({"topic", "", {"a"}}, patience)->responses.empty();
  };
  const auto captured = std::make_shared<std::atomic<int>>();
  {
    lifering::component any;
    host attached(both.first, any);
    attached.advertise({{"first", "address"}});
    attached.advertise({{"second", "address"}});
    CHECK(both.first.self().services == lifering::service_map{{"second", "address"}});
    attached.on_query("topic", [](const auto& query) { query.respond("here").or_throw(); });
    CHECK(is_handled());
    attached.on_event([captured](const lifering::event&) { ++*captured; });
    both.first.drain();
    CHECK(eventually([&] { return *captured > 0; }));
  }
  CHECK(both.first.self().services.empty());
  CHECK_FALSE(is_handled());
  CHECK(captured.use_count() == 1);
}

TEST_CASE("may_bootstrap is true only after the wait for the seeds has ended", "[host]") {
  lifering::testing::network network;
  auto options = network.attach(never_failing_options("a"));
  cluster seed(network.attach(never_failing_options("seed")));
  seed.serve();

  SECTION("the seed is unresponsive") {
    options.seeds = seeds_of(seed);
    options.protocol.stream_timeout = 1min;
    network.partition({"seed"});
    cluster member(options);
    CHECK_FALSE(may_bootstrap(member));
    member.serve();
    member.update({.metadata = "the protocol's thread has run"});
    CHECK_FALSE(may_bootstrap(member));
    member.stop();
    CHECK_FALSE(may_bootstrap(member));
  }
  SECTION("the seed responds") {
    options.seeds = seeds_of(seed);
    cluster member(options);
    member.serve();
    REQUIRE(eventually([&] { return may_bootstrap(member); }));
    CHECK(member.members().size() == 2);
    member.stop();
    CHECK_FALSE(may_bootstrap(member));
  }
  SECTION("there are fewer members than the quorum") {
    options.quorum = 2;
    seed.stop();
    cluster member(options);
    monitor(start_serving(member)).join().or_throw();
    CHECK_FALSE(may_bootstrap(member));
  }
}

}  // namespace
}  // namespace host_test
