// cluster::run() without signals: its status, its health check, and misuse. The signals are tested
// with real processes, in tests/programs/run_test.py.
#include <atomic>
#include <format>
#include <future>
#include <memory>
#include <thread>
#include <unordered_set>

#include "cluster/facade_support.hpp"
#include "internal/operator_commands.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/log_recorder.hpp"

namespace run_test {
namespace {

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;
using lifering::member_phase;

lifering::options logged_to(log_recorder& log) {
  auto options = never_failing_options("a");
  options.health = {.bad_for = 100ms, .good_for = 100ms};
  options.level = lifering::log_level::warning;
  options.log = log.sink();
  return options;
}

/// Calls run() on another thread, and stops the member if the test ends first.
class background_run {
 public:
  explicit background_run(cluster& member, const lifering::run_options& settings = {})
      : member_(member),
        status_(std::async(std::launch::async, &cluster::run, &member, settings)) {}
  ~background_run() { member_.stop(); }

  int status() { return status_.get(); }

 private:
  cluster& member_;
  std::future<int> status_;
};

bool reaches(const cluster& member, member_phase phase) {
  return eventually([&] { return monitor(member).running() && member.self().phase == phase; });
}

TEST_CASE("run() returns 0 after a leave, and 2 with a log line after stop()", "[run]") {
  log_recorder log;
  cluster member(logged_to(log));
  background_run run(member);
  REQUIRE(reaches(member, member_phase::serving));
  const bool leaves = GENERATE(true, false);
  leaves ? member.leave().or_throw() : member.stop();
  CHECK(run.status() == (leaves ? 0 : 2));
  CHECK(log.contains("status 2: the cluster object was stopped") == !leaves);
}

TEST_CASE("a stop request makes run() leave, even if it came first", "[run]") {
  cluster member(member_options("a"));
  const bool is_early = GENERATE(true, false);
  int status = -1;
  std::jthread running([&](const std::stop_token& stop) {
    if (is_early) eventually([&] { return stop.stop_requested(); });
    status = member.run({.handle_signals = false, .stop_token = stop});
  });
  REQUIRE((is_early || reaches(member, member_phase::serving)));
  running = {};
  CHECK(status == 0);
  CHECK(member.self().state == lifering::member_state::left);
}

TEST_CASE("a listener may be move-only, and std::format prints what it gets", "[run]") {
  cluster member(member_options("a"));
  std::promise<std::string> text;
  auto printed = text.get_future();
  member.on_event(
      [text = std::optional(std::move(text))](const lifering::ring_event& change) mutable {
        if (text)
          std::exchange(text, std::nullopt)
              ->set_value(std::format("{}", change) == to_string(change) ? "same" : "other");
      });
  member.start().or_throw();
  CHECK(printed.get() == "same");
  const lifering::member self = member.self();
  const lifering::member_list members = member.members();
  CHECK(std::format("{:>9}|{}|{}", self.phase, self.address, members) ==
        "  serving|" + self.address.to_string() + '|' + to_string(members));
  CHECK(std::unordered_set{self.address, self.address, lifering::endpoint{}}.size() == 2);
}

TEST_CASE("run() returns at once if the member has already ended", "[run]") {
  cluster member(member_options("a"));
  const bool leaves = GENERATE(true, false);
  leaves ? member.leave().or_throw() : member.stop();
  CHECK(member.run() == (leaves ? 0 : 2));
}

TEST_CASE("if the port is in use, run() logs that and returns 2", "[run]") {
  cluster first(member_options("first"));
  log_recorder log;
  auto options = logged_to(log);
  options.bind = seeds_of(lifering::detail::open_port(first)).front();
  cluster member(options);
  CHECK(member.run() == 2);
  CHECK(log.contains(options.bind));
}

TEST_CASE("a leave before the start only stops the member, even if its port is in use", "[run]") {
  cluster first(member_options("first"));
  auto options = member_options("a");
  options.bind = seeds_of(lifering::detail::open_port(first)).front();
  std::promise<lifering::end_cause> cause;
  std::promise<lifering::result<>> left;
  cluster member(options);
  member.on_event([&](const lifering::end_event& ended) { cause.set_value(ended.cause); });
  if (GENERATE(true, false)) CHECK(thrown_by([&] { member.serve(); }) == errc::address_in_use);
  if (GENERATE(true, false)) {
    left.set_value(member.leave());
  } else {
    member.leave([&](lifering::result<> outcome) { left.set_value(std::move(outcome)); });
  }
  CHECK(left.get_future().get());
  CHECK(cause.get_future().get() == lifering::end_cause::left);
  CHECK(member.start().error() == errc::stopped);
  CHECK(member.leave().error() == errc::stopped);
}

TEST_CASE("an uncordon before run() gives the member no keys until its health check has passed",
          "[run]") {
  std::atomic<bool> passes = false;
  log_recorder log;
  cluster member(logged_to(log));
  REQUIRE(monitor(member).join());
  lifering::operator_commands(member).uncordon();
  CHECK(member.self().phase == member_phase::joining);
  const background_run run(member, {.is_healthy = [&] { return passes.load(); }});
  REQUIRE(eventually([&] { return log.contains("The health check failed"); }));
  lifering::operator_commands(member).uncordon();
  CHECK(member.self().phase == member_phase::joining);
  passes = true;
  CHECK(reaches(member, member_phase::serving));
}

TEST_CASE("if a seed rejects the member, run() returns 2, and logs neither a retry nor a handoff",
          "[run]") {
  cluster seed(member_options("seed"));
  seed.serve();
  log_recorder log;
  auto options = logged_to(log);
  options.level = lifering::log_level::info;
  options.seeds = seeds_of(seed);
  if (GENERATE(true, false)) {
    options.cluster = "misspelled";
  } else {
    options.placement.segment_bits += 1;
  }
  cluster member(options);
  CHECK(member.run() == 2);
  CAPTURE(log.lines());
  CHECK(log.contains("Could not join"));
  for (const char* untrue : {"etrying", "before bootstrapping", "gracefully"})
    CHECK_FALSE(log.contains(untrue));
}

TEST_CASE("a second call of run() throws, and doesn't disturb the first", "[run]") {
  cluster member(member_options("a"));
  background_run run(member);
  REQUIRE(reaches(member, member_phase::serving));
  CHECK(thrown_by([&] { return member.run(); }) == errc::busy);
  CHECK(member.leave());
  CHECK(run.status() == 0);
  CHECK(thrown_by([&] { return member.run(); }) == errc::stopped);
}

TEST_CASE("run() throws if a listener or a callback calls it", "[run]") {
  std::promise<std::error_code> thrown;
  auto error = thrown.get_future();
  cluster member(member_options("a"));
  const auto call_run = [&] { thrown.set_value(thrown_by([&] { return member.run(); })); };
  if (GENERATE(true, false)) {
    member.on_event([&](const lifering::end_event&) { call_run(); });
    member.leave(ignore_result);
  } else {
    call_later(lifering::detail::open_port(member), call_run);
  }
  CHECK(error.get() == errc::would_deadlock);
  member.stop();  // Waits for the listener.
}

TEST_CASE("run() rejects an invalid health timeout, and may then be called again", "[run]") {
  cluster member(member_options("a"));
  CHECK_THROWS_WITH(member.run({.health_timeout = 0s}),
                    Catch::Matchers::ContainsSubstring("health_timeout is 0 ms"));
  const background_run run(member);
  CHECK(reaches(member, member_phase::serving));
}

TEST_CASE("run() throws if start() or serve() would defeat its health check", "[run]") {
  cluster member(member_options("a"));
  GENERATE(true, false) ? member.start().or_throw() : member.serve();
  CHECK_THROWS_WITH(member.run({.is_healthy = [] { return false; }}),
                    Catch::Matchers::ContainsSubstring("listen for a readiness_event"));
  member.leave().or_throw();
  CHECK(member.run() == 0);
}

TEST_CASE("a member takes keys only while its health check passes", "[run][long]") {
  enum class behavior { passes, fails, throws, blocks };
  std::atomic check = behavior::fails;
  std::atomic<int> calls = 0;
  const auto is_healthy = [&] {
    ++calls;
    if (check == behavior::throws) throw std::runtime_error("no database");
    eventually([&] { return check != behavior::blocks; });
    return check == behavior::passes;
  };
  cluster peer(never_failing_options("peer"));
  log_recorder log;
  auto options = logged_to(log);
  options.seeds = seeds_of(start_serving(peer));
  cluster member(options);
  const background_run run(member, {.is_healthy = is_healthy, .health_timeout = 1s});

  REQUIRE(eventually([&] { return calls >= 2; }));
  CHECK(eventually([&] { return member.readiness().reason.ends_with(R"(of "is_healthy")"); }));
  CHECK(member.self().phase == member_phase::joining);
  CHECK(eventually([&] { return log.contains("is_healthy returned false"); }));
  for (const behavior fault : {behavior::fails, behavior::throws, behavior::blocks}) {
    check = behavior::passes;
    CHECK(reaches(member, member_phase::serving));
    check = fault;
    CHECK(reaches(member, member_phase::draining));
  }
  check = behavior::passes;
}

TEST_CASE("a member that is reported as unhealthy before run() takes no keys", "[run]") {
  cluster member(never_failing_options("a"));
  monitor(member).set_health(false);
  const background_run run(member, {});

  CHECK(eventually([&] { return member.readiness().reason.ends_with(R"(of "set_health")"); }));
  member.update({.metadata = "later"});
  CHECK(member.self().phase == member_phase::joining);
  monitor(member).set_health(true);
  CHECK(reaches(member, member_phase::serving));
}

}  // namespace
}  // namespace run_test
