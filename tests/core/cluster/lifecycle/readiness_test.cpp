// Whether a member is ready.
#include <future>

#include "cluster/facade_support.hpp"
#include "internal/host.hpp"
#include "internal/operator_commands.hpp"
#include "support/assertions/attempts.hpp"
#include "support/assertions/catch.hpp"

namespace readiness_test {
namespace {

using namespace lifering_test;
using Catch::Matchers::ContainsSubstring;
using lifering::cluster;
using lifering::end_event;
using lifering::readiness_event;

std::vector<std::string> readiness_history(event_recorder& seen) {
  std::vector<std::string> all;
  for (const readiness_event& each : seen.all_of<readiness_event>())
    all.push_back(to_string(each.readiness));
  return all;
}

TEST_CASE("each change of readiness is an event, with its reason", "[readiness]") {
  event_recorder seen;
  lifering::component queue;
  cluster member(member_options("a"));
  seen.attach(member);
  std::vector<std::string> expected;
  const auto becomes = [&](const std::string& state) {
    CHECK(to_string(member.readiness()) == state);
    expected.push_back(state);
    CHECK(eventually([&] { return readiness_history(seen) == expected; }));
  };
  CHECK(member.readiness().reason == "this member is not running");
  lifering::detail::open_port(member);
  becomes("this member is joining: the application has not called run() or start() yet");
  CHECK_FALSE(member.owner("key"));
  lifering::operator_commands(member).stay_joining();
  becomes("this member is joining");
  member.serve();
  becomes("ready");
  lifering::host host(member, queue, "queue");
  host.report(lifering::component_report{.available = false});
  becomes(R"(this member is unable to serve requests: waiting for "queue")");
  host.stop();
  becomes("ready");
  member.drain();
  becomes("this member is draining");
  member.leave().or_throw();
  becomes("this member is out of the cluster");
  member.stop();
  becomes("this member is not running");
  CHECK(seen.all_of<end_event>().size() == 1);
}

TEST_CASE("readiness changes immediately when a component becomes unavailable or is detached",
          "[readiness]") {
  std::atomic<bool> is_ready = false;
  lifering::component queue;
  auto options = member_options("a");
  options.protocol.probe_interval = 1min;
  cluster member(options);
  member.on_event([&](const readiness_event& now) { is_ready = now.readiness.ready; });
  member.serve();
  // The member's own timer would notice each change, but only once a second.
  CHECK(best_time_is_below(2s, [&] {
    const auto began = std::chrono::steady_clock::now();
    for (int round = 0; round < 5; ++round) {
      REQUIRE(eventually([&] { return is_ready.load(); }));
      lifering::host host(member, queue, "queue");
      host.report(lifering::component_report{.available = false});
      REQUIRE(eventually([&] { return !is_ready; }));
    }
    return std::chrono::steady_clock::now() - began;
  }));
}

TEST_CASE("a component that becomes available during a leave doesn't make the member ready",
          "[readiness]") {
  struct slow_starter : lifering::component {
    void on_leave(std::chrono::milliseconds) override {
      host->report({{.settled_in = lifering::member_phase::draining}});
      was_ready = member->readiness().ready;
    }
    const cluster* member = nullptr;
    const lifering::host* host = nullptr;
    bool was_ready = true;
  } queue;
  cluster member(member_options("a"));
  queue.member = &member;
  const lifering::host host(member, queue, "queue");
  queue.host = &host;
  host.report(lifering::component_report{.available = false});
  start_serving(member).leave().or_throw();
  CHECK_FALSE(queue.was_ready);
}

TEST_CASE("a member is not ready until a seed has responded", "[readiness]") {
  cluster seed(never_failing_options("seed"));
  std::optional<freezer> frozen(start_serving(seed));
  auto options = never_failing_options("a");
  options.seeds = seeds_of(seed);
  std::promise<std::size_t> members_when_ready;
  cluster member(options);
  member.on_event([&](const readiness_event& change) {
    if (change.readiness) members_when_ready.set_value(member.ring().size());
  });
  member.serve();
  CHECK_THAT(member.readiness().reason, ContainsSubstring("a response from its seeds"));
  member.update({.metadata = "the protocol's thread has run"});
  CHECK_FALSE(member.readiness());
  frozen.reset();
  CHECK(members_when_ready.get_future().get() == 2);
}

TEST_CASE("a member that may start alone still waits 10 s if its seeds' ports are closed",
          "[readiness][long]") {
  auto options = member_options("a");
  options.seeds = {own_host() + ":1"};
  options.quorum = 1;
  cluster member(options);
  const auto began = std::chrono::steady_clock::now();
  CHECK(monitor(start_serving(member)).join().error() == lifering::errc::no_seed_responded);
  CHECK(eventually([&] { return member.readiness().ready; }));
  CHECK(std::chrono::steady_clock::now() - began >= 10s);
}

TEST_CASE("a member is not ready while its protocol's thread is stuck", "[readiness][long]") {
  cluster member(member_options("a"));
  std::optional<freezer> frozen(start_serving(member));
  CHECK(eventually([&] { return member.readiness().reason.starts_with("this member is stuck"); }));
  CHECK(monitor(member).protocol_lag() > 3s);
  frozen.reset();
  CHECK(eventually([&] { return member.readiness().ready; }));
}

TEST_CASE("a join() after the automatic join of start() doesn't log the join a second time",
          "[readiness]") {
  cluster seed(member_options("seed"));
  auto options = member_options("a");
  options.seeds = seeds_of(start_serving(seed));
  options.level = lifering::log_level::info;
  std::atomic<int> lines{0};
  options.log = [&](lifering::log_level, std::string_view line) {
    lines += line == "Joined the cluster.";
  };
  cluster member(options);
  member.serve();
  REQUIRE(eventually([&] { return lines == 1; }));
  monitor(member).join().or_throw();
  member.stop();
  CHECK(lines == 1);
}

}  // namespace
}  // namespace readiness_test
