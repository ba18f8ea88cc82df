// Pins, dedicated members, named rings and slow start, on a network in memory.
#include <algorithm>
#include <future>
#include <lifering/monitor.hpp>
#include <lifering/routing.hpp>
#include <lifering/testing.hpp>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "support/catch.hpp"

namespace routing_test {
namespace {

using namespace lifering;
using testing::eventually;

constexpr std::chrono::seconds long_enough{60};

struct site {
  /// Options with which a stalled process is not declared failed.
  options options_of(const std::string& name, service_map services = {}) {
    options made = network.options(name);
    made.placement.segments = 10;
    made.protocol.tolerated_outage = long_enough;
    made.protocol.suspicion_multiplier = 100;
    made.ring_gather = std::chrono::milliseconds(10);
    made.services = std::move(services);
    return made;
  }

  cluster& add(options given) {
    members.push_back(std::make_unique<cluster>(std::move(given)));
    members.back()->start();
    for (const auto& each : members)
      REQUIRE(monitor(*each).wait_for(members.size(), long_enough));
    return *members.back();
  }

  testing::network network;
  std::vector<std::unique_ptr<cluster>> members;
};

/// A key other than `other` that is in the same segment.
std::string neighbour_of(const ring_table& ring, const std::string& other) {
  for (int i = 0;; ++i) {
    if (ring.segment(std::to_string(i)) == ring.segment(other)) return std::to_string(i);
  }
}

TEST_CASE("a key can be pinned, moved and unpinned from any member", "[cluster][routing]") {
  site all;
  cluster& a = all.add(all.options_of("a"));
  cluster& b = all.add(all.options_of("b"));
  cluster& c = all.add(all.options_of("c"));
  const auto unpinned = a.ring().fingerprint();
  for (const std::string target : {"b", "c", "a", "a"}) {
    REQUIRE(routing(a).pin("big", target, long_enough));
    CHECK(a.ring().owns(target, "big"));
    REQUIRE(a.agreed(long_enough));
    CHECK(b.ring().owns(target, "big"));
    const auto pins = routing(c).pins();
    REQUIRE(pins.size() == 1);
    CHECK((pins[0].key == "big" && pins[0].member == target && pins[0].owner == target));
  }
  CHECK(std::ranges::count(monitor(b).service_metrics(), "routing_pin", &service_metric::name) ==
        1);
  CHECK(routing(b).pin(neighbour_of(b.ring(), "big"), "c").error == errc::pin_conflict);
  CHECK(routing(b).pin("big", "nobody").error == errc::unknown_member);
  CHECK_THROWS(routing(b).pin("", "a"));
  REQUIRE(routing(b).unpin("big", long_enough));
  CHECK(b.ring().fingerprint() == unpinned);
}

TEST_CASE("of two pins of one key at the same time, one stays", "[cluster][routing][long]") {
  site all;
  cluster& a = all.add(all.options_of("a"));
  cluster& b = all.add(all.options_of("b"));
  all.add(all.options_of("c"));
  all.add(all.options_of("d"));
  for (const std::string before : {"", "a", "c", "d", "", "a", "c", "d"}) {
    CAPTURE(before);
    REQUIRE((before.empty() ? routing(a).unpin("big", long_enough)
                            : routing(a).pin("big", before, long_enough)));
    REQUIRE(a.agreed(long_enough));
    auto other =
        std::async(std::launch::async, [&] { return routing(b).pin("big", "d", long_enough); });
    const result<> to_c = routing(a).pin("big", "c", long_enough), to_d = other.get();
    for (const result<>& each : {to_c, to_d})
      CHECK((each || each.error == errc::pin_conflict));
    REQUIRE(a.agreed(long_enough));
    const auto pins = routing(a).pins();
    REQUIRE_FALSE(pins.empty());
    CHECK(((pins[0].owner == "c" && to_c) || (pins[0].owner == "d" && to_d)));
  }
}

TEST_CASE("a dedicated member takes only its pins, which fall back when it goes",
          "[cluster][routing]") {
  site all;
  cluster& a = all.add(all.options_of("a"));
  auto given = all.options_of("canary");
  given.pins = {{"big"}};
  given.dedicated = true;
  cluster& canary = all.add(given);
  CHECK(a.ring().owns("canary", "big"));
  CHECK(a.ring().share("canary") == 1U << 22);
  REQUIRE(routing(a).dedicate("canary", false, long_enough));
  CHECK(a.ring().share("canary") > 1U << 30);
  canary.drain();
  REQUIRE(canary.agreed(long_enough));
  CHECK(routing(a).pins().at(0).owner == "a");

  given.placement = placement_options::classic();
  CHECK(given.validate().value().code == errc::invalid_placement);
}

TEST_CASE("pins and claims that don't fit into the record are refused", "[cluster][routing]") {
  site all;
  cluster& a = all.add(all.options_of("a"));
  cluster& b = all.add(all.options_of("b"));
  b.update({.metadata = std::string(512, 'm')});
  REQUIRE(routing(b).claim({9, 3}));
  CHECK(b.ring().claim_of(3) != nullptr);
  CHECK_THROWS(routing(b).claim({1024}));
  result<> pinned;
  std::size_t count = 0;
  while ((pinned = routing(a).pin(std::string(200, 'k') + std::to_string(count), "b", long_enough)))
    ++count;
  CHECK(pinned.error == errc::too_many_claims);
  CHECK(count == 3);
  REQUIRE(a.agreed(long_enough));
  CHECK(routing(a).pins().size() == count);
}

TEST_CASE("a named ring has the members of one service, and events of its own",
          "[cluster][routing]") {
  std::mutex mutex;
  std::vector<ring_event> events;
  std::vector<std::string> main_events;
  site all;
  cluster& a = all.add(all.options_of("a", {{"history", "a:1"}}));
  routing(a, "history").on_change([&](const ring_event& change) {
    const std::lock_guard lock(mutex);
    events.push_back(change);
  });
  a.on_event([&](const ring_event& change) {
    const std::lock_guard lock(mutex);
    main_events.push_back(change.service);
  });
  cluster& b = all.add(all.options_of("b", {{"matching", "b:1"}}));
  CHECK(a.ring("history").size() == 1);
  CHECK(a.ring("nothing").empty());
  CHECK(routing(a, "history").pin("k", "b").error == errc::unknown_member);

  // This changes no owner of the main ring, so only the services can make agreed() wait.
  b.update({.services = {{"history", "b:2"}}});
  REQUIRE(b.agreed(long_enough));
  CHECK(a.ring("history").size() == 2);
  CHECK(a.ring("history").fingerprint() == b.ring("history").fingerprint());
  REQUIRE(routing(b, "history").set_segment_bits(4));
  REQUIRE(routing(b, "history").pin("k", "b", long_enough));
  REQUIRE(b.agreed(long_enough));
  CHECK(a.ring("history").points() == 16);
  CHECK(routing(a, "history").owner("k").value().services.at("history") == "b:2");
  CHECK(a.ring().claims().empty());

  const auto last = a.ring("history").fingerprint();
  a.stop();  // Delivers all events.
  const std::lock_guard lock(mutex);
  REQUIRE(!events.empty());
  CHECK(events.front().before.size() == 1);
  CHECK(events.back().fingerprint == last);
  for (const ring_event& each : events)
    CHECK(each.moved * 0x1p32 == static_cast<double>(diff(each.before, each.after).moved()));
  CHECK(std::ranges::all_of(main_events, &std::string::empty));
}

TEST_CASE("a member uses at most 64 named rings", "[cluster][routing]") {
  site all;
  const cluster member(all.options_of("a"));
  for (int i = 0; i < 64; ++i)
    CHECK(member.ring(std::to_string(i)).empty());
  CHECK_THROWS(member.ring("64"));
  CHECK(member.ring("63").empty());
}

TEST_CASE("a slow start begins at a tenth of the weight and only raises it", "[cluster][routing]") {
  site all;
  auto given = all.options_of("slow");
  given.weight = 2;
  given.warm_up = std::chrono::hours(24);
  cluster& slow = all.add(given);
  CHECK(slow.self().weight.thousandths() == 200);
  CHECK(eventually([&] { return routing(slow).warming_up(); }));

  given = all.options_of("quick");
  given.phase = member_phase::joining;
  given.warm_up = std::chrono::milliseconds(100);
  cluster& quick = all.add(given);
  quick.ready();
  CHECK(eventually([&] {
    const auto ring = slow.ring();
    return ring.find("quick") != nullptr && ring.find("quick")->weight == weight{};
  }));
  CHECK_FALSE(routing(quick).warming_up());
}

}  // namespace
}  // namespace routing_test
