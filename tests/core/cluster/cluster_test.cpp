// The public interface, on the library's own threads and on loopback sockets.
#include <future>
#include <lifering/testing.hpp>
#include <map>

#include "cluster/facade_support.hpp"
#include "internal/host.hpp"
#include "internal/member_diagnostics.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/held.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;
using lifering::event_kind;

TEST_CASE("a member without peers owns every key", "[cluster]") {
  cluster alone(member_options("a"));
  CHECK_FALSE(alone.owner("key").has_value());
  CHECK_THROWS_AS(alone.owner("key")->name, std::bad_optional_access);
  CHECK_THROWS_AS(*alone.owner("key"), std::bad_optional_access);
  alone.serve();
  CHECK(alone.members().size() == 1);
  CHECK(alone.owns("key"));
  REQUIRE(alone.owner("key").has_value());
  CHECK(alone.owner("key")->address == monitor(alone).local_address());
  CHECK_FALSE(alone.owner("").has_value());
  CHECK(alone.owners("key", 5).size() == 1);
  CHECK(alone.self().name == "a");
  CHECK(alone.leave());
  CHECK_FALSE(alone.owns("key"));
}

TEST_CASE("two members agree on each key's owner immediately after the join", "[cluster]") {
  cluster first(member_options("a"));
  first.serve();
  auto options = member_options("b");
  options.service = "10.1.2.3:80";
  options.zone = "east";
  cluster second(options);
  second.serve();
  CHECK(monitor(second).join(seeds_of(first)));
  CHECK(second.members().size() == 2);
  REQUIRE(monitor(first).wait_for(2, patience));
  CHECK(first.ring().fingerprint() == second.ring().fingerprint());
  REQUIRE(find_member(first, "b").has_value());
  CHECK(find_member(first, "b")->service == "10.1.2.3:80");
  CHECK(lifering_test::held(first.ring()).find("b")->zone == "east");
  CHECK(first.owners("key", 3).size() == 2);
  CHECK(first.owners("key", 3).at(0).name == first.owner("key")->name);
  std::vector<lifering::member_view> views(20);
  views.back() = first.owner("key");
  REQUIRE(first.owners("key", views) == 2);
  CHECK(views[0]->name == first.owner("key")->name);
  CHECK(views[1]->name == first.owners("key", 2).at(1).name);
  CHECK_FALSE(views.back());
  int owned = 0;
  for (int i = 0; i < 1000; ++i) {
    const std::string key = "key-" + std::to_string(i);
    CHECK(first.owner(key)->name == second.owner(key)->name);
    CHECK(first.owns(key) != second.owns(key));
    owned += first.owns(key) ? 1 : 0;
  }
  CHECK(owned > 400);
  CHECK(owned < 600);
}

TEST_CASE("a caller's mistake throws and changes nothing, and a call after stop() returns an error",
          "[cluster]") {
  auto options = member_options("a");
  options.limits.datagram = 512;
  cluster member(options);
  member.serve();
  CHECK(thrown_by([&] { return monitor(member).join({"not a seed"}); }) == errc::invalid_seed);
  CHECK(thrown_by([&] { member.update({.weight = 2, .service = std::string(256, 's')}); }) ==
        errc::service_too_long);
  // Within its own limit, but too much for a datagram.
  CHECK(thrown_by([&] { member.update({.metadata = std::string(512, 'm')}); }) ==
        errc::metadata_too_large);
  for (const char* text : {"127.0.0.1:0", "0.0.0.0:7946", "224.0.0.1:7946"}) {
    const auto invalid = *lifering::endpoint::parse(text);
    CHECK(thrown_by([&] { return lifering::member_diagnostics(member).inspect(invalid); }) ==
          errc::invalid_address);
  }
  CHECK(member.self().weight == 1);

  member.stop();
  member.stop();
  CHECK(monitor(member).join().error() == errc::stopped);
  CHECK(member.leave().error() == errc::stopped);
  CHECK(lifering::routing(member).pin("key", "a").error() == errc::stopped);
  CHECK(member.start().error() == errc::stopped);
  member.update({.weight = 2});
  member.drain();
  CHECK(member.self().weight == 1);
  CHECK(member.self().phase == lifering::member_phase::serving);
  CHECK(member.members().size() == 1);  // The last member list remains.
}

TEST_CASE("a call that needs the gossip port opens it, or throws and can be retried", "[cluster]") {
  const std::function<void(cluster&)> calls[]{
      [](cluster& member) { member.update({.weight = 2}); },
      [](cluster& member) { member.drain(); },
      [](cluster& member) { member.serve(ignore_result); },
      [](cluster& member) { member.await_agreement().or_throw(); },
      [](cluster& member) { static_cast<void>(monitor(member).wait_for(1, 0ms)); },
      [](cluster& member) { messenger(member).broadcast("x").or_throw(); }};
  for (const auto& call : calls) {
    auto first = std::make_unique<cluster>(reserved_port_options("a"));
    auto options = member_options("b");
    options.bind = seeds_of(start_serving(*first)).front();
    cluster second(options);
    CHECK(thrown_by([&] { call(second); }) == errc::address_in_use);
    first.reset();
    call(second);
    CHECK(monitor(second).running());
  }
}

TEST_CASE("a listener that is added late learns that the member is ready", "[cluster]") {
  std::atomic<bool> is_ready[2]{};
  cluster member(member_options("a"));
  member.start().or_throw();
  for (auto& each : is_ready) {  // The first listener ensures that the second is late.
    member.on_event(
        [&each](const lifering::readiness_event& event) { each = event.readiness.ready; });
    CHECK(eventually([&] { return each.load(); }));
  }
}

TEST_CASE("start() reports the address of a port that is in use, and can be retried", "[cluster]") {
  auto first = std::make_unique<cluster>(reserved_port_options("a"));
  first->serve();
  auto options = member_options("b");
  options.bind = monitor(*first).local_address().to_string();
  cluster second(options);
  const auto problem = start_problem(second);
  REQUIRE(problem.has_value());
  CHECK(problem->code == errc::address_in_use);
  CHECK(problem->text.find(options.bind) != std::string::npos);
  first.reset();
  CHECK_FALSE(start_problem(second).has_value());
}

TEST_CASE("a member with a different cluster id or placement is rejected with the reason",
          "[cluster]") {
  cluster seed(member_options("a"));
  seed.serve();

  auto options = member_options("b");
  options.cluster = "another";
  cluster foreign(options);
  CHECK(monitor(start_serving(foreign)).join(seeds_of(seed), patience).error() ==
        errc::wrong_cluster);

  options = member_options("c");
  options.placement = lifering::placement_options::classic();
  cluster differing(options);
  const auto rejected = monitor(start_serving(differing)).join(seeds_of(seed), patience);
  CHECK(rejected.error() == errc::wrong_placement);
  CHECK_THAT(rejected.message(), Catch::Matchers::ContainsSubstring(" segments"));

  CHECK(seed.members().size() == 1);
  CHECK(foreign.members().size() == 1);
  for (const std::error_code reason : {errc::wrong_cluster, errc::wrong_placement}) {
    CHECK(eventually([&] {
      return std::ranges::count(lifering::member_diagnostics(seed).rejections(), reason,
                                &lifering::rejection::reason) > 0;
    }));
  }
  CHECK(std::ranges::count(lifering::member_diagnostics(seed).rejections(), "c",
                           &lifering::rejection::name) > 0);
}

TEST_CASE("a member that leaves is reported as left, and can rejoin only as a new object",
          "[cluster]") {
  event_recorder seen;
  cluster stays(member_options("stays"));
  set_ring_coalescing_time(stays, 0ms);
  seen.attach(stays);
  stays.serve();
  for (int cycle = 1; cycle <= 10; ++cycle) {
    CAPTURE(cycle);
    cluster goes(member_options("goes"));
    REQUIRE(monitor(start_serving(goes)).join(seeds_of(stays)));
    REQUIRE(seen.has(event_kind::joined, "goes", cycle));
    REQUIRE(goes.leave());
    REQUIRE(seen.has(event_kind::left, "goes", cycle));
    const auto again = monitor(goes).join(seeds_of(stays));
    CHECK(again.error() == errc::stopped);
    CHECK_THAT(again.message(), Catch::Matchers::ContainsSubstring("create a new cluster object"));
    CHECK_FALSE(find_member(stays, "goes"));
    CHECK_FALSE(find_member(goes, "goes"));
  }
  CHECK(std::ranges::count(seen.all_of<lifering::member_event>(), event_kind::failed,
                           &lifering::member_event::kind) == 0);
}

TEST_CASE(
    "a second process with the same name is rejected, and the error has the first one's address",
    "[cluster]") {
  cluster seed(member_options("seed"));
  seed.serve();
  cluster first(member_options("same"));
  monitor(start_serving(first)).join(seeds_of(seed)).or_throw();
  cluster second(member_options("same"));
  second.serve();
  const bool joins_through_first = GENERATE(false, true);
  CAPTURE(joins_through_first);
  const auto joined = monitor(second).join(seeds_of(joins_through_first ? first : seed));
  CHECK(joined.error() == errc::name_in_use);
  CHECK_THAT(joined.message(), Catch::Matchers::ContainsSubstring(seeds_of(first).front()));
  CHECK(first.await_agreement(patience));
  CHECK(find_member(seed, "same").value().address == monitor(first).local_address());
}

TEST_CASE("a paused process that was replaced by one with the same name waits after it resumes",
          "[cluster]") {
  const auto without_push_pull = [](const std::string& name) {
    auto options = member_options(name);
    options.protocol.push_pull_interval = 0ms;
    return options;
  };
  cluster seed(without_push_pull("seed"));
  seed.serve();
  freezable_member older(without_push_pull("same"), seed);
  REQUIRE(monitor(seed).wait_for(2, patience));
  older.freeze();
  cluster newer(without_push_pull("same"));
  monitor(start_serving(newer)).join(seeds_of(seed)).or_throw();
  older.thaw();
  REQUIRE(older.events.has(event_kind::failed, "same"));
  CHECK(lifering_test::held(older.member.ring()).find("same") == nullptr);
  CHECK(older.member.readiness().reason.ends_with(seeds_of(newer).front()));
  CHECK(older.member.leave(patience));
  CHECK(eventually([&] {
    const auto held = find_member(seed, "same");
    return held && held->address == monitor(newer).local_address();
  }));
}

TEST_CASE("a leave succeeds without acks if the ports of all peers are closed", "[cluster]") {
  pair_of_members both;
  both.first.stop();
  CHECK(both.second.leave(patience));
}

TEST_CASE("stop() on another thread cancels a leave that is waiting for an unresponsive peer",
          "[cluster]") {
  pair_of_members both(never_failing_options("b"));
  cluster &first = both.first, &second = both.second;
  const freezer frozen(first);
  std::error_code error;
  auto leaving = std::async(std::launch::async, [&] { error = second.leave(patience).error(); });
  CHECK(eventually([&] { return lifering_test::held(second.ring()).find("b") == nullptr; }));
  second.stop();
  leaving.get();
  CHECK(error == errc::canceled);
}

TEST_CASE("log lines go to the given sink, one call at a time", "[cluster]") {
  std::atomic<int> inside{0};
  std::atomic<int> lines{0};
  std::atomic<bool> overlapped{false};
  std::atomic<bool> had_line_end{false};
  auto options = member_options("a");
  options.level = lifering::log_level::debug;
  options.log = [&](lifering::log_level, std::string_view line) {
    if (++inside > 1) overlapped = true;
    if (line.find('\n') != std::string_view::npos) had_line_end = true;
    ++lines;
    --inside;
  };
  {
    cluster member(options);
    member.on_event([](const lifering::event&) { throw std::runtime_error("on purpose"); });
    lifering::detail::open_port(member);  // It reports its connectivity and its readiness.
    CHECK(eventually([&] { return stat(member, "callbacks_thrown") == 2; }));
    CHECK(eventually([&] { return lines > 1; }));
  }
  CHECK_FALSE(overlapped);
  CHECK_FALSE(had_line_end);
}

TEST_CASE("a log sink that throws doesn't prevent a member from joining and leaving", "[cluster]") {
  cluster first(member_options("a"));
  first.serve();
  auto options = member_options("b");
  options.level = lifering::log_level::debug;
  std::atomic<int> lines{0};
  options.log = [&](lifering::log_level, std::string_view) {
    ++lines;
    throw std::runtime_error("on purpose");
  };
  cluster member(options);
  member.serve();
  CHECK(monitor(member).join(seeds_of(first)));
  CHECK(member.leave());
  member.stop();
  CHECK(lines > 1);
}

TEST_CASE("a blocked log sink blocks neither the protocol nor the destructor", "[cluster][long]") {
  std::promise<void> unblock;
  auto options = member_options("a");
  options.level = lifering::log_level::debug;
  options.log = [until = unblock.get_future().share()](auto, auto) { until.wait(); };
  cluster blocked(options);
  cluster other(member_options("b"));
  blocked.serve();
  other.serve();
  for (int i = 0; i < 1000; ++i)
    lifering::log_of(blocked)(lifering::log_level::info, std::string(1000, 'x'));
  CHECK(monitor(other).join(seeds_of(blocked)));
  CHECK(eventually([&] { return blocked.members().size() == 2; }));
  CHECK(stat(blocked, "log_lines_dropped") > 700);
  CHECK(blocked.leave());
}

TEST_CASE(
    "the view from owner() stays valid and unchanged after updates and the cluster's destruction",
    "[cluster]") {
  std::optional<cluster> member(std::in_place, member_options("a"));
  member->serve();
  const lifering::member_view before = member->owner("key");
  member->update({.service = "10.0.0.1:80"});
  lifering::member_view after = member->owner("key");
  const std::optional<lifering::member> copy = after;
  member.reset();
  CHECK(before->service.empty());
  CHECK(after.value() == copy.value());
  CHECK(after->service == "10.0.0.1:80");
  after = {};
  CHECK_THROWS_AS(after.value(), std::bad_optional_access);
}

TEST_CASE("a default hash_ring has the same placement as a default cluster", "[cluster]") {
  const lifering::options defaults;
  CHECK(lifering::hash_ring().placement() == defaults.placement);
}

TEST_CASE("a call with a timeout of 0 fails only if it would have to wait for a peer",
          "[cluster]") {
  lifering::testing::network network;
  cluster first(network.attach(never_failing_options("a")));
  first.serve();
  CHECK(first.await_agreement(0ms));
  CHECK(monitor(first).wait_for(1, 0ms));
  CHECK_FALSE(monitor(first).wait_for(2, 0ms));
  cluster second(network.attach(never_failing_options("b")));
  second.serve();
  REQUIRE(monitor(first).wait_for(2, patience));
  network.partition({"b"});
  first.drain();
  CHECK(first.await_agreement(0ms).error() == lifering::errc::timed_out);
  CHECK(messenger(first).query({"topic", "", {"b"}}, 0ms)->unresponsive.size() == 1);
}
