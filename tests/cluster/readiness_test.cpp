// Whether a member is ready, and how a service learns that it has to end.
#include <future>

#include "cluster/facade_support.hpp"
#include "support/attempts.hpp"
#include "support/catch.hpp"

namespace readiness_test {
namespace {

using namespace lifering_test;
using Catch::Matchers::ContainsSubstring;
using lifering::cluster;
using lifering::end_cause;
using lifering::end_event;
using lifering::readiness_event;

std::vector<std::string> readiness_history(event_memory& seen) {
  std::vector<std::string> all;
  for (const readiness_event& each : seen.all_of<readiness_event>())
    all.push_back(to_string(each.readiness));
  return all;
}

TEST_CASE("each change of readiness is an event, with its reason", "[readiness]") {
  event_memory seen;
  lifering::part queue;
  auto options = member_options("a");
  options.phase = lifering::member_phase::joining;
  cluster member(options);
  const lifering::extension host(member);
  seen.attach(member);
  std::vector<std::string> expected;
  const auto becomes = [&](const std::string& state) {
    CHECK(to_string(member.readiness()) == state);
    expected.push_back(state);
    CHECK(eventually([&] { return readiness_history(seen) == expected; }));
  };
  CHECK(member.readiness().reason == "this member is not running");
  member.start();
  becomes("this member is joining");
  member.serve();
  becomes("ready");
  host.attach(queue, "queue");
  host.report(queue, lifering::service_report{.available = false});
  becomes(R"(this member is not able to serve requests: it waits for "queue")");
  host.detach(queue);
  becomes("ready");
  member.drain();
  becomes("this member is draining");
  member.leave().or_throw();
  becomes("this member is out of the cluster");
  member.stop();
  becomes("this member is not running");
  CHECK(seen.all_of<end_event>().size() == 1);
}

TEST_CASE("a part's report and its end take effect at once, on an idle member too", "[readiness]") {
  std::atomic<bool> is_ready = false;
  lifering::part queue;
  auto options = member_options("a");
  options.protocol.probe_interval = 1min;
  cluster member(options);
  const lifering::extension host(member);
  member.on_event([&](const readiness_event& now) { is_ready = now.readiness.ready; });
  member.start();
  // The member's own timer would notice each change, but only once a second.
  CHECK(is_once_quicker_than(2s, [&] {
    const auto began = std::chrono::steady_clock::now();
    for (int round = 0; round < 5; ++round) {
      REQUIRE(eventually([&] { return is_ready.load(); }));
      host.attach(queue, "queue");
      host.report(queue, lifering::service_report{.available = false});
      REQUIRE(eventually([&] { return !is_ready; }));
      host.detach(queue);
    }
    return std::chrono::steady_clock::now() - began;
  }));
}

TEST_CASE("a part that becomes available for its hand-over doesn't make the member ready",
          "[readiness]") {
  struct slow_starter : lifering::part {
    void on_leave() override {
      lifering::extension(*member).report(*this,
                                          {{.settled_in = lifering::member_phase::draining}});
      was_ready = member->readiness().ready;
    }
    const cluster* member = nullptr;
    bool was_ready = true;
  } queue;
  cluster member(member_options("a"));
  queue.member = &member;
  lifering::extension(member).attach(queue, "queue");
  lifering::extension(member).report(queue, lifering::service_report{.available = false});
  member.start().leave().or_throw();
  CHECK_FALSE(queue.was_ready);
}

TEST_CASE("a member is not ready until a seed has answered", "[readiness]") {
  cluster seed(never_failing_options("seed"));
  std::optional<freezer> frozen(seed.start());
  auto options = never_failing_options("a");
  const bool joins_by_itself = GENERATE(true, false);
  if (joins_by_itself) options.seeds = seeds_of(seed);
  std::promise<std::size_t> members_when_ready;
  cluster member(options);
  member.on_event([&](const readiness_event& change) {
    if (change.readiness) members_when_ready.set_value(member.ring().size());
  });
  member.start(seeds_of(seed).front());
  CHECK_THAT(member.readiness().reason, ContainsSubstring("no seed has answered"));
  if (!joins_by_itself) member.join(seeds_of(seed), ignore_result);
  member.update({.metadata = "the protocol's thread has run"});
  CHECK_FALSE(member.readiness());
  frozen.reset();
  CHECK(members_when_ready.get_future().get() == 2);
}

TEST_CASE("the first member of a cluster is ready when its seeds have refused", "[readiness]") {
  auto options = member_options("a");
  options.seeds = {own_host() + ":1"};
  cluster member(options);
  CHECK(member.start().join().error == lifering::errc::no_seed_answered);
  CHECK(member.readiness());
}

TEST_CASE("a join after that of start() is logged once", "[readiness]") {
  cluster seed(member_options("seed"));
  auto options = member_options("a");
  options.seeds = seeds_of(seed.start());
  options.level = lifering::log_level::info;
  std::atomic<int> lines{0};
  options.log = [&](lifering::log_level, std::string_view line) { lines += line == "Joined."; };
  cluster member(options);
  member.start();
  REQUIRE(eventually([&] { return lines == 1; }));
  member.join().or_throw();
  member.stop();
  CHECK(lines == 1);
}

TEST_CASE("a leave ends with one event, which says what was not handed over", "[readiness]") {
  event_memory seen;
  lifering::part queue;
  cluster member(member_options("a"));
  seen.attach(member);
  lifering::extension(member).attach(queue, "queue");
  lifering::extension(member).report(queue, lifering::service_report{});
  member.start().leave(40ms, ignore_result);
  CHECK_FALSE(member.leave(40ms));
  CHECK(member.leave().error == lifering::errc::stopped);
  member.stop();
  const auto ends = seen.all_of<end_event>();
  REQUIRE(ends.size() == 1);
  CHECK(ends[0].cause == end_cause::left);
  CHECK_THAT(ends[0].outcome.message, ContainsSubstring("had not handed everything over"));
}

TEST_CASE("a listener that comes after the end is told of it, unless the member has joined again",
          "[readiness]") {
  const bool has_left = GENERATE(true, false);
  const bool joins_again = GENERATE(true, false) && has_left;
  event_memory late, later;
  cluster first(member_options("a"));
  cluster second(member_options(has_left ? "b" : "a"));
  CHECK(bool(second.start().join(seeds_of(first.start()))) == has_left);
  if (has_left) CHECK(second.leave());
  if (joins_again) CHECK(second.join(seeds_of(first)));
  second.stop();  // All events have been delivered now, to nobody.
  late.attach(second);
  later.attach(second);
  second.stop();
  for (event_memory* each : {&late, &later}) {
    const auto ends = each->all_of<end_event>();
    REQUIRE(ends.size() == (joins_again ? 0 : 1));
    if (!joins_again) CHECK(ends[0].cause == (has_left ? end_cause::left : end_cause::superseded));
  }
}

TEST_CASE("a member whose name is taken gets the same event, and stop() causes none",
          "[readiness]") {
  event_memory seen_by_first, seen_by_second;
  cluster first(member_options("same"));
  cluster second(member_options("same"));
  seen_by_first.attach(first);
  seen_by_second.attach(second);
  CHECK(second.start().join(seeds_of(first.start())).error == lifering::errc::name_in_use);
  second.stop();
  first.stop();
  CHECK(seen_by_first.all_of<end_event>().empty());
  const auto ends = seen_by_second.all_of<end_event>();
  REQUIRE(ends.size() == 1);
  CHECK(ends[0].cause == end_cause::superseded);
  CHECK(ends[0].outcome.error == lifering::errc::name_in_use);
}

}  // namespace
}  // namespace readiness_test
