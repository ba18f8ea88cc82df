// The steps of a member's life: start(), leave() and the end_event.
#include <future>
#include <lifering/testing.hpp>

#include "cluster/facade_support.hpp"
#include "cluster/lifecycle/flapping_cluster.hpp"
#include "internal/host.hpp"
#include "support/assertions/attempts.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/log_recorder.hpp"
#include "support/processes/scratch.hpp"

namespace lifecycle_test {
namespace {

using namespace lifering_test;
using lifering::cluster;
using lifering::end_cause;
using lifering::end_event;
using lifering::errc;
using lifering::member_phase;
using lifering::result;

lifering::options service_options(std::string name, std::vector<std::string> seeds = {}) {
  auto options = never_failing_options(std::move(name));
  options.seeds = std::move(seeds);
  return options;
}

/// Checks that the end_event reports the same end, once, also to a late listener.
result<> check_end(cluster& member, end_cause cause) {
  const result<> outcome = wait_for_end(member).outcome;
  member.leave(ignore_result);
  member.stop();
  event_recorder late;
  const auto listener = member.on_event([&](const lifering::event& event) { late.add(event); });
  member.stop();  // Waits for the listener.
  listener.remove();
  const auto ends = late.all_of<end_event>();
  REQUIRE(ends.size() == 1);
  CHECK(ends[0].cause == cause);
  CHECK(ends[0].outcome.message() == outcome.message());
  return outcome;
}

/// A component that never finishes its handoff unless the test reports that, and records the
/// timeout that it got.
struct slow_component : lifering::component {
  void on_leave(std::chrono::milliseconds timeout) override {
    timeout_ms = timeout.count();
    ++calls;
  }
  std::atomic<std::int64_t> timeout_ms = 0;
  std::atomic<int> calls = 0;
};

TEST_CASE("start() waits until the seed has responded", "[lifecycle]") {
  cluster seed(never_failing_options("seed"));
  std::optional<freezer> frozen(start_serving(seed));
  cluster member(service_options("a", seeds_of(seed)));
  std::future<result<>> serving;
  member.start(into(serving));
  member.update({.metadata = "the protocol's thread has run"});
  CHECK(member.self().phase == member_phase::joining);

  SECTION("after the response, the member has the cluster's ring") {
    frozen.reset();
    CHECK(serving.get());
    CHECK(member.ring().size() == 2);
  }
  SECTION("drain() during the wait cancels it") {
    member.drain();
    CHECK(serving.get().error() == errc::canceled);
    frozen.reset();
    REQUIRE(monitor(member).wait_for(2, patience));
    // The member can list the seed before its join is complete.
    REQUIRE(eventually([&] { return member.self().phase != member_phase::joining; }));
    CHECK(member.self().phase == member_phase::draining);
  }
  SECTION("leave() during the wait ends the member without an error") {
    member.leave(ignore_result);
    CHECK(serving.get().error() == errc::stopped);
    CHECK(check_end(member, end_cause::left));
  }
  SECTION("stop() during the wait ends the member with an error") {
    member.stop();
    CHECK(serving.get().error() == errc::canceled);
    CHECK(check_end(member, end_cause::stopped).error() == errc::stopped);
  }
}

TEST_CASE("start() returns if a seed's port is closed, but the member owns no keys",
          "[lifecycle]") {
  auto options = service_options("a");
  if (GENERATE(true, false)) options.seeds = {own_host() + ":1"};
  cluster member(options);
  CHECK(member.start());
  CHECK(member.readiness().ready == options.seeds.empty());
  CHECK(member.owns("key") == options.seeds.empty());
}

TEST_CASE("a member without seeds finds its cluster in its peers file", "[lifecycle][long]") {
  const scratch_directory directory;
  auto options = never_failing_options("b");
  options.peers_file = directory / "peers";
  pair_of_members both(options);
  REQUIRE(eventually([&] { return content_of(options.peers_file).ends_with("end\n"); }));
  both.second.stop();
  options.name = "c";
  cluster next(options);
  std::optional<freezer> frozen(both.first);
  next.serve();
  CHECK_FALSE(next.owns("key"));
  frozen.reset();
  CHECK(eventually([&] { return find_member(next, "a").has_value(); }));
}

TEST_CASE("start() terminates the member if its seed rejects it", "[lifecycle]") {
  cluster seed(member_options("seed"));
  auto options = service_options("a", seeds_of(start_serving(seed)));
  options.cluster = "another";
  cluster member(options);
  lifering::detail::open_port(member);
  if (GENERATE(true, false)) CHECK_FALSE(monitor(member).join());  // The rejection comes first.
  CHECK(member.start().error() == errc::wrong_cluster);
  CHECK(check_end(member, end_cause::rejected).error() == errc::wrong_cluster);
  CHECK_FALSE(member.owns("key"));
}

TEST_CASE("start() waits while another process has the name, and then serves", "[lifecycle]") {
  pair_of_members both(never_failing_options("b"));
  log_recorder log;
  auto options = service_options("b", seeds_of(both.first));
  options.level = lifering::log_level::info;
  options.log = log.sink();
  cluster next(options);
  std::future<result<>> served;
  next.start(into(served));
  const std::string reason =
      "this member is waiting for its name, which is in use by the process at " +
      seeds_of(both.second).front();
  REQUIRE(eventually([&] { return next.readiness().reason == reason; }));
  CHECK(monitor(next).join().error() == errc::name_in_use);
  CHECK(served.wait_for(0s) == std::future_status::timeout);
  CHECK_FALSE(next.owns("key"));
  both.second.leave(patience).or_throw();
  REQUIRE(served.wait_for(patience) == std::future_status::ready);
  CHECK(served.get());
  CHECK(eventually([&] { return next.readiness().ready && next.members().size() == 2; }));
  next.stop();  // Waits for the log.
  CHECK(log.contains("Name conflict"));
  CHECK_FALSE(log.contains(": failed."));
}

TEST_CASE("a member with seeds owns no keys until it has joined, and none while it is rejected",
          "[lifecycle]") {
  cluster seed(never_failing_options("seed"));
  CHECK(start_serving(seed).owns("key"));  // It has no seeds.
  auto options = never_failing_options("new");
  options.seeds = seeds_of(seed);
  const bool is_rejected = GENERATE(true, false);
  if (is_rejected) options.placement = lifering::placement_options::slots(5);
  std::atomic<bool> has_owned_all_keys = false;
  cluster member(options);
  member.on_event([&](const lifering::ring_event& ring) {
    if (ring.members == 1 && ring.after.find("new") != nullptr) has_owned_all_keys = true;
  });
  CHECK(static_cast<bool>(monitor(start_serving(member)).join()) != is_rejected);
  CHECK(eventually([&] { return member.ring().size() == (is_rejected ? 0 : 2); }));
  member.stop();
  CHECK_FALSE(has_owned_all_keys);
}

TEST_CASE("a member that has joined keeps running if a seed of another cluster rejects it",
          "[lifecycle]") {
  pair_of_members both(service_options("b"));
  auto options = member_options("stranger");
  options.cluster = "another";
  cluster stranger(options);
  CHECK(monitor(both.second).join(seeds_of(start_serving(stranger))).error() ==
        errc::wrong_cluster);
  CHECK(both.second.start());
  CHECK(both.second.readiness());
}

TEST_CASE("if a member never starts, stop() still sends the end_event", "[lifecycle]") {
  cluster member(member_options("a"));
  member.stop();
  CHECK(check_end(member, end_cause::stopped).error() == errc::stopped);
}

TEST_CASE(
    "a second leave changes the components' handoff timeout only if its own timeout is shorter",
    "[lifecycle]") {
  slow_component queue;
  std::string last_line;
  auto options = member_options("a");
  options.level = lifering::log_level::info;
  options.log = [&](lifering::log_level, std::string_view line) { last_line = line; };
  cluster member(options);
  const lifering::host host(member, queue, "queue");
  host.report(lifering::component_report{});
  start_serving(member).leave(400s, ignore_result);
  REQUIRE(eventually([&] { return queue.calls == 1; }));
  member.leave(800s, ignore_result);
  member.update({.metadata = "the protocol's thread has run"});
  CHECK(queue.timeout_ms == 300'000);
  member.leave(40ms, ignore_result);
  const result<> outcome = check_end(member, end_cause::left);
  CHECK(queue.timeout_ms == 30);
  CHECK(outcome.error() == errc::timed_out);
  CHECK(last_line ==
        R"(Left the cluster, but timed out waiting for "queue" to complete the handoff.)");
}

TEST_CASE(
    "a leave reports a component's handoff error even if it arrives just after the handoff timeout",
    "[lifecycle]") {
  const bool has_unresponsive_peer = GENERATE(true, false);
  CHECK(best_time_is_below(1s, [&] {
    slow_component queue;
    pair_of_members both(never_failing_options("b"));
    cluster& member = both.second;
    const lifering::host host(member, queue, "queue");
    host.report(lifering::component_report{});
    std::optional<freezer> frozen;
    if (has_unresponsive_peer) frozen.emplace(both.first);
    member.leave(480ms, ignore_result);
    REQUIRE(eventually([&] { return queue.calls == 1; }));
    std::this_thread::sleep_for(std::chrono::milliseconds(queue.timeout_ms + 1));
    const bool is_waiting = member.self().state != lifering::member_state::left;
    host.report({{.settled_in = member_phase::draining,
                  .handoff_result = lifering::failure(errc::keys_lost, "lost")}});
    // On a busy machine our report may come too late. That attempt doesn't count.
    return is_waiting && wait_for_end(member).outcome.error() == errc::keys_lost ? 0s : 2s;
  }));
}

TEST_CASE("a leave reports a loss even if its own announcement unsettles the component again",
          "[lifecycle]") {
  struct unsettled_by_announcement final : lifering::component {
    void on_view_change() override {
      if (host->view().self.state == lifering::member_state::left)
        host->report(lifering::component_report{});
    }
    const lifering::host* host = nullptr;
  } queue;
  pair_of_members both(never_failing_options("b"));
  cluster& member = both.second;
  const lifering::host host(member, queue, "queue");
  queue.host = &host;
  host.view();
  host.report({{.settled_in = member_phase::draining,
                .handoff_result = lifering::failure(errc::keys_lost, "lost")}});
  CHECK(member.leave(1min).error() == errc::keys_lost);
}

TEST_CASE("a flap-damped member drains, reports the reason, and can still broadcast and leave",
          "[lifecycle][long]") {
  std::atomic<bool> has_arrived = false;
  flapping_cluster all(1h);
  all.start_damping();
  cluster& i = all.flapper();
  REQUIRE(eventually([&] {
    const auto seen = find_member(all.observer(), "i");
    return seen && seen->phase == member_phase::draining;
  }));
  CHECK(
      eventually([&] { return i.readiness().reason == "this member is drained by flap damping"; }));
  CHECK(eventually([&] { return all.log.contains("drained by flap damping"); }));
  lifering::messenger(all.observer()).on_message([&](const auto&) { has_arrived = true; });
  CHECK(lifering::messenger(i).broadcast("invalidate"));
  CHECK(eventually([&] { return has_arrived.load(); }));
  i.leave(10min, ignore_result);
  CHECK(check_end(i, end_cause::left));
}

TEST_CASE(
    "if flap damping expires while a member is isolated, the member reports damping with 0 s left",
    "[lifecycle][long]") {
  flapping_cluster all(4s);
  std::optional<std::chrono::seconds> time_left;
  // On a busy machine a failure may not count, or the damping may end before the next partition.
  for (int partitions = 0; partitions < 10 && time_left != 0s; ++partitions) {
    all.network.heal();
    all.fail();
    REQUIRE(eventually([&] {
      time_left = all.damping_left();
      return !time_left || time_left == 0s;
    }));
  }
  CHECK(time_left == 0s);
}

}  // namespace
}  // namespace lifecycle_test
