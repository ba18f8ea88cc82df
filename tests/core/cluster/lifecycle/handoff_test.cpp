// Following a change of owners: ring events, waiting for agreement, and leaving without loss.
#include <future>
#include <list>

#include "cluster/facade_support.hpp"
#include "internal/operator_commands.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/held.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;
using lifering::event_kind;
using lifering::ring_event;

TEST_CASE("a blocked listener later receives every ring change, even if other events were merged",
          "[handoff]") {
  event_recorder seen;
  cluster first(member_options("a"));
  set_event_queue_size(first, 16);
  set_ring_coalescing_time(first, 0ms);
  std::promise<void> release;
  first.on_event([released = release.get_future().share()](const auto&) { released.wait(); });
  seen.attach(first);
  first.serve();
  cluster second(member_options("b"));
  monitor(start_serving(second)).join(seeds_of(first)).or_throw();
  for (int i = 0; i < 10; ++i) {
    second.serve();
    REQUIRE(second.await_agreement(patience));
    second.drain();
    REQUIRE(second.await_agreement(patience));
  }
  release.set_value();
  first.stop();
  std::uint64_t version = 0;
  int returns = 0;
  for (const auto& each : seen.all_of<ring_event>()) {
    CHECK(each.before.version() == version);
    if (each.version == version && each.moved == 0) continue;  // Only tokens have changed.
    CHECK(each.after.version() == ++version);
    CHECK(each.version == version);
    CHECK(each.members == each.after.size());
    if (each.before.find("b") != nullptr && each.after.find("b") == nullptr) ++returns;
  }
  CHECK(returns == 10);
  CHECK(stat(first, "events_merged") > 0);
}

TEST_CASE("a peer confirms a drain only after it has rebuilt its ring", "[handoff]") {
  cluster late(member_options("late"));
  late.serve();
  cluster slow(member_options("slow"));
  set_ring_coalescing_time(slow, 10s);  // It delays new rings from its join on.
  monitor(start_serving(slow)).join(seeds_of(late)).or_throw();
  REQUIRE(slow.await_agreement(patience));
  REQUIRE(lifering_test::held(slow.ring()).find("late") != nullptr);
  late.drain();
  CHECK(lifering::operator_commands(late).confirmed(300ms).outcome.error() == errc::timed_out);
  CHECK(lifering_test::held(slow.ring()).find("late") != nullptr);
  auto confirmed = std::async(std::launch::async, [&] { return late.leave(patience); });
  while (confirmed.wait_for(10ms) != std::future_status::ready)
    slow.serve();  // Makes it publish the delayed ring.
  CHECK(confirmed.get());
  CHECK(lifering_test::held(slow.ring()).find("late") == nullptr);
}

TEST_CASE("a member with a service address and a peer delays its leave so that clients can reroute",
          "[handoff]") {
  const std::string address = GENERATE("service", "named service", "none");
  const bool has_peer = GENERATE(true, false);
  CAPTURE(address, has_peer);
  auto options = member_options("leaver");
  options.protocol.probe_interval = patience;  // The wait thus exceeds the test's patience.
  options.protocol.tolerated_outage = 2 * patience;
  if (address == "service") options.service = "10.0.0.1:80";
  if (address == "named service") options.services = {{"http", "10.0.0.1:80"}};
  cluster leaver(options);
  leaver.serve();
  cluster peer(member_options("peer"));
  if (has_peer) monitor(start_serving(peer)).join(seeds_of(leaver)).or_throw();
  REQUIRE(monitor(leaver).wait_for(has_peer ? 2 : 1, patience));

  std::future<lifering::result<>> left;
  leaver.leave(1h, into(left));
  if (has_peer && address != "none") {
    REQUIRE(eventually([&] { return lifering_test::held(peer.ring()).find("leaver") == nullptr; }));
    CHECK(left.wait_for(500ms) == std::future_status::timeout);
    CHECK(find_member(peer, "leaver"));
    leaver.leave(4s, ignore_result);  // An earlier deadline shortens the wait, and is no error.
  }
  REQUIRE(left.wait_for(patience) == std::future_status::ready);
  CHECK(left.get());
}

TEST_CASE(
    "a leaving member gives clients more time to reroute if a peer was slow to confirm the drain",
    "[handoff]") {
  auto options = never_failing_options("leaver");
  options.service = "10.0.0.1:80";
  cluster leaver(options);
  cluster slow(never_failing_options("slow"));
  monitor(start_serving(slow)).join(seeds_of(start_serving(leaver))).or_throw();
  REQUIRE(monitor(leaver).wait_for(2, patience));
  std::future<lifering::result<>> left;
  std::optional<freezer> frozen(slow);
  leaver.leave(1h, into(left));
  REQUIRE(eventually([&] { return leaver.self().phase == lifering::member_phase::draining; }));
  std::this_thread::sleep_for(1s);
  const auto thawed = std::chrono::steady_clock::now();
  frozen.reset();
  CHECK(left.get());
  CHECK(std::chrono::steady_clock::now() - thawed > 2 * options.protocol.probe_interval + 1s);
}

TEST_CASE("a leave succeeds even if the peers' rings keep changing and never equal the leaver's",
          "[handoff]") {
  cluster leaver(member_options("leaver"));
  leaver.serve();
  cluster restless(member_options("restless"));
  monitor(start_serving(restless)).join(seeds_of(leaver)).or_throw();
  cluster slow(member_options("slow"));
  set_ring_coalescing_time(slow, 100ms);
  monitor(start_serving(slow)).join(seeds_of(leaver)).or_throw();
  REQUIRE(slow.await_agreement(patience));
  auto left = std::async(std::launch::async, [&] { return leaver.leave(patience); });
  for (unsigned weight = 1000; left.wait_for(1ms) != std::future_status::ready; ++weight)
    restless.update({.weight = lifering::weight::from_thousandths(weight)});
  CHECK(left.get());
  CHECK(lifering_test::held(slow.ring()).find("leaver") == nullptr);
}

TEST_CASE("serve(), update() and drain() return only after the member's own ring has the change",
          "[handoff]") {
  cluster first(member_options("a"));
  first.serve();
  event_recorder seen;
  cluster second(member_options("b"));
  set_ring_coalescing_time(second, 10s);
  seen.attach(second);
  monitor(second).join(seeds_of(first)).or_throw();
  second.serve();
  REQUIRE(lifering_test::held(second.ring()).find("b") != nullptr);
  second.update({.weight = 3});
  CHECK(lifering_test::held(second.ring()).find("b")->weight == 3);
  std::string key = "k";
  while (!second.owns(key))
    key += 'k';
  second.drain();
  CHECK_FALSE(second.owns(key));
  REQUIRE(second.await_agreement(patience));
  second.stop();
  CHECK(std::ranges::count(seen.all_of<lifering::member_event>(), event_kind::updated,
                           &lifering::member_event::kind) == 3);
}

TEST_CASE("peers learn of a drain only after the member has removed itself from its own ring",
          "[handoff]") {
  std::atomic<const cluster*> drainer{nullptr};
  std::promise<bool> was_out;
  auto options = member_options("b");
  options.placement.segment_bits = 20;  // A build that takes longer than gossip does.
  options.protocol.gossip_interval = 1ms;
  cluster second(options);
  // The line is logged when the update arrives, before the receiver builds its own ring.
  options.name = "a";
  options.level = lifering::log_level::debug;
  options.log = [&](lifering::log_level, std::string_view line) {
    // The line about a's own serve() may reach the sink late.
    if (!line.starts_with("\"b\" at ")) return;
    const auto* other = line.ends_with("updated.") ? drainer.exchange(nullptr) : nullptr;
    if (other != nullptr)
      was_out.set_value(lifering_test::held(other->ring()).find("b") == nullptr);
  };
  cluster first(options);
  first.serve();
  monitor(start_serving(second)).join(seeds_of(first)).or_throw();
  drainer = &second;
  second.drain();
  REQUIRE(second.await_agreement(patience));
  REQUIRE(eventually([&] { return drainer == nullptr; }));
  CHECK(was_out.get_future().get());
}

TEST_CASE(
    "after a drain, serve or leave, the wait for agreement ends only when all rings have the "
    "change",
    "[handoff]") {
  std::list<cluster> all;
  for (int i = 0; i < 6; ++i) {
    all.emplace_back(member_options("m" + std::to_string(i))).serve();
    monitor(all.back()).join(seeds_of(all.front())).or_throw();
  }
  cluster& last = all.back();
  REQUIRE(monitor(last).wait_for(6, patience));
  const auto rings_with_last = [&] {
    return std::ranges::count_if(
        all, [](cluster& each) { return lifering_test::held(each.ring()).find("m5") != nullptr; });
  };
  last.drain();
  CHECK(last.await_agreement(patience));
  CHECK(rings_with_last() == 0);
  last.serve();
  CHECK(last.await_agreement());
  CHECK(rings_with_last() == 6);
  CHECK(monitor(last).agreement().all_agree());
  last.leave(patience).or_throw();
  CHECK(rings_with_last() == 0);
}

TEST_CASE("await_agreement() and leave() time out and name a peer that doesn't confirm the ring",
          "[handoff]") {
  cluster first(never_failing_options("a"));
  first.serve();
  CHECK(first.await_agreement(patience));
  CHECK_FALSE(monitor(first).agreement().all_agree());
  CHECK_FALSE(monitor(first).agreement().agreed_for);

  freezable_member second(member_options("b"), first);
  REQUIRE(monitor(first).wait_for(2, patience));
  REQUIRE(first.await_agreement(patience));
  REQUIRE(
      eventually([&] { return monitor(first).agreement().peers.at(0).round_trip.has_value(); }));
  const auto peer = monitor(first).agreement().peers.at(0);
  CHECK(peer.name == "b");
  CHECK(peer.agrees == true);
  CHECK(peer.fingerprint == first.ring().fingerprint());
  CHECK(peer.heard_ago.value() < patience);

  second.freeze();
  first.drain();
  const auto agreed = first.await_agreement(50ms);
  CHECK(agreed.error() == errc::timed_out);
  CHECK(agreed.message() == "timed out waiting for \"b\" to confirm the ring");
  CHECK(monitor(first).agreement().agreeing == 0);
  const auto left = first.leave(100ms);
  CHECK(left.error() == errc::timed_out);
  CHECK_THAT(left.message(),
             Catch::Matchers::ContainsSubstring("\"b\" to confirm this member's removal"));
  CHECK(first.self().state == lifering::member_state::left);
}

TEST_CASE("a second leave() with a shorter timeout shortens the first one's wait for a frozen peer",
          "[handoff]") {
  auto options = never_failing_options("a");
  options.protocol.probe_interval = 1min;  // A leave doesn't wait for a suspect.
  cluster first(options);
  first.serve();
  freezable_member second(member_options("b"), first);
  REQUIRE(monitor(first).wait_for(2, patience));
  const bool is_announced = GENERATE(false, true);
  if (is_announced) {  // Then only the acks are missing.
    first.drain();
    REQUIRE(first.await_agreement(patience));
  }
  second.freeze();
  std::future<lifering::result<>> unhurried;
  first.leave(10min, into(unhurried));
  CHECK(monitor(first).join().error() == errc::stopped);
  if (is_announced)
    REQUIRE(eventually([&] { return first.self().state == lifering::member_state::left; }));
  std::future<lifering::result<>> hurried;
  first.leave(100ms, into(hurried));
  REQUIRE(hurried.wait_for(patience) == std::future_status::ready);
  CHECK(hurried.get().error() == errc::timed_out);
  CHECK(first.self().state == lifering::member_state::left);
  CHECK(unhurried.wait_for(patience) == std::future_status::ready);
}

TEST_CASE(
    "a member that was declared failed while frozen gets a declared_failed event when it resumes",
    "[handoff]") {
  event_recorder seen;
  cluster first(member_options("a"));
  seen.attach(first);
  first.serve();
  freezable_member second(member_options("b"), first);
  second.freeze();
  REQUIRE(seen.has(event_kind::failed, "b"));
  second.thaw();
  CHECK(second.events.has(event_kind::declared_failed, "b"));
  CHECK(eventually([&] { return stat(second.member, "declared_failed") == 1; }));
  CHECK(stat(first, "declared_failed") == 0);
}

TEST_CASE("a peer's restart is reported by events and by the ring diff, although no key moves",
          "[handoff]") {
  event_recorder seen;
  auto options = never_failing_options("a");
  options.protocol.tolerated_outage = 1s;  // A paused process keeps its name for this long.
  cluster first(options);
  seen.attach(first);
  first.serve();
  freezable_member old_process(member_options("b"), first);
  REQUIRE(monitor(first).wait_for(2, patience));
  old_process.freeze();
  cluster new_process(member_options("b"));
  monitor(start_serving(new_process)).join(seeds_of(first)).or_throw();
  REQUIRE(seen.has(event_kind::failed, "b"));
  first.stop();
  const auto events = seen.all_of<lifering::member_event>();
  CHECK(std::ranges::count(events, event_kind::failed, &lifering::member_event::kind) == 1);
  CHECK(std::ranges::count(events, event_kind::joined, &lifering::member_event::kind) == 2);
  const auto change = std::ranges::max(seen.all_of<ring_event>(), {}, &ring_event::version);
  const auto difference = diff(change.before, change.after);
  CHECK(difference.moved() == 0);
  REQUIRE(difference.restarted().size() == 1);
  CHECK(difference.restarted()[0]->name == "b");
}

TEST_CASE("suspect() probes a member immediately", "[handoff]") {
  auto options = member_options("a");
  options.protocol.probe_interval = 1min;
  cluster first(options);
  first.serve();
  options.name = "b";
  cluster second(options);
  monitor(start_serving(second)).join(seeds_of(first)).or_throw();
  REQUIRE(monitor(first).wait_for(2, patience));
  CHECK(monitor(first).suspect("a").error() == errc::unknown_member);
  const auto before = stat(first, "probes");
  monitor(first).suspect("b").or_throw();
  first.update({.metadata = "refreshes the metrics"});
  first.stop();
  CHECK(stat(first, "probes") > before);
}

TEST_CASE("named services can be added and removed individually, and the peers see the changes",
          "[handoff]") {
  auto options = member_options("b");
  options.services = {{"http", "10.0.0.2:80"}, {"old", "10.0.0.2:81"}};
  pair_of_members both(options);
  cluster &first = both.first, &second = both.second;
  second.update({.services = {{"shards", "10.0.0.2:82"}}});
  second.update({.services = {{"old", ""}}});
  auto error = thrown_by([&] { second.update({.services = {{"long", std::string(256, 'x')}}}); });
  CHECK(error == errc::service_too_long);
  const lifering::service_map expected{{"http", "10.0.0.2:80"}, {"shards", "10.0.0.2:82"}};
  CHECK(second.self().services == expected);
  CHECK(eventually([&] { return find_member(first, "b").value().services == expected; }));
}
