// Pins, dedicated members, service rings and slow start, on an in-memory network.

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <future>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/cluster/routing.hpp>
#include <lifering/testing.hpp>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "cluster/facade_support.hpp"
#include "cluster/test_hooks.hpp"
#include "internal/diagnostics.hpp"
#include "internal/member_diagnostics.hpp"
#include "internal/segments.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/held.hpp"
#include "support/members/log_recorder.hpp"
#include "support/members/members.hpp"
#include "support/processes/scratch.hpp"

namespace routing_test {
namespace {

using namespace lifering;
using testing::eventually;

constexpr std::chrono::seconds long_enough{60};

struct test_cluster {
  /// Options with which a stalled process is not declared failed.
  options options_of(const std::string& name, service_map services = {}) {
    options config = network.options(name);
    config.placement.segment_bits = 10;
    config.protocol.tolerated_outage = long_enough;
    config.protocol.suspicion_multiplier = 100;
    config.services = std::move(services);
    return config;
  }

  cluster& add(options config, member_phase phase = member_phase::serving) {
    members.push_back(std::make_unique<cluster>(std::move(config)));
    cluster_detail::set_ring_coalescing_time(*members.back(), std::chrono::milliseconds(10));
    lifering::detail::open_port(*members.back());
    if (phase == member_phase::serving) members.back()->serve();
    for (const auto& each : members)
      REQUIRE(monitor(*each).wait_for(members.size(), long_enough));
    const cluster& added = *members.back();
    for (const auto& each : members) {
      REQUIRE(eventually([&] {
        const auto listed = each->members();
        const auto* found = listed.find(added.name());
        return found != nullptr && found->phase == phase;
      }));
    }
    return *members.back();
  }

  testing::network network;
  std::vector<std::unique_ptr<cluster>> members;
};

/// The members that have a pin of this key, as `viewer` sees it.
member_names pinned_members(cluster& viewer, const std::string& key) {
  member_names names;
  for (const pin_status& each : routing(viewer).pins())
    if (each.key == key) names.push_back(each.member);
  return names;
}

/// Gives `target` a pin of that generation, as a member with another clock would.
void pin_with_generation(cluster& requester, const std::string& key, const std::string& target,
                         std::uint64_t generation) {
  const std::string request = 'p' + std::to_string(generation) + ' ' + key;
  REQUIRE(messenger(requester)
              .query({"lifering.pin", request, {target}}, long_enough)
              .or_throw()
              .responses.size() == 1);
}

/// The generation of a pin that was made by a clock thousands of years ahead.
constexpr std::uint64_t far_ahead = max_pin_generation / 2;

/// A key other than `other` that is in the same segment.
std::string neighbour_of(const ring_table& ring, const std::string& other) {
  for (int i = 0;; ++i) {
    if (ring.segment(std::to_string(i)) == ring.segment(other)) return std::to_string(i);
  }
}

TEST_CASE("a key can be pinned, moved and unpinned from any member", "[cluster][routing]") {
  test_cluster all;
  cluster& a = all.add(all.options_of("a"));
  cluster& b = all.add(all.options_of("b"));
  cluster& c = all.add(all.options_of("c"));
  const auto unpinned = a.ring().fingerprint();
  for (const std::string target : {"b", "c", "a", "a"}) {
    REQUIRE(routing(a).pin("big", target, long_enough));
    CHECK(a.ring().owns(target, "big"));
    REQUIRE(a.await_agreement(long_enough));
    CHECK(b.ring().owns(target, "big"));
    const auto pins = routing(c).pins();
    REQUIRE(pins.size() == 1);
    CHECK((pins[0].key == "big" && pins[0].member == target && pins[0].owner == target));
    CHECK(pins[0].segment == a.ring().segment("big"));
    CHECK(to_string(pins[0]) == "\"big\" is pinned to \"" + target + '"');
  }
  CHECK(std::ranges::count(member_diagnostics(b).component_metrics(), "routing_pin",
                           &metric::name) == 1);
  CHECK(routing(b).pin(neighbour_of(b.ring(), "big"), "c").error() == errc::pin_conflict);
  CHECK(routing(b).pin("big", "nobody").error() == errc::unknown_member);
  CHECK(routing(b).pin("", "a").error() == lifering::errc::empty_key);
  CHECK(routing(b).pin(std::string(256, 'k'), "a").error() == errc::invalid_claim);
  CHECK(routing(b).dedicate("nobody").error() == errc::unknown_member);
  REQUIRE(routing(b).unpin("big", long_enough));
  CHECK(b.ring().fingerprint() == unpinned);
  // One member may have two keys of a segment. The list is sorted by key.
  for (const std::string& key : member_names{"big", neighbour_of(b.ring(), "big")})
    CHECK(routing(b).pin(key, "a", long_enough));
  CHECK(routing(b).pin("another", "b", long_enough));
  CHECK(routing(b).pins().back().key == "big");
}

TEST_CASE("if a key is pinned to two members concurrently, exactly one pin remains",
          "[cluster][routing][long]") {
  test_cluster all;
  cluster& a = all.add(all.options_of("a"));
  cluster& b = all.add(all.options_of("b"));
  all.add(all.options_of("c"));
  all.add(all.options_of("d"));
  for (const std::string before : {"", "a", "c", "d", "", "a", "c", "d"}) {
    CAPTURE(before);
    REQUIRE((before.empty() ? routing(a).unpin("big", long_enough)
                            : routing(a).pin("big", before, long_enough)));
    REQUIRE(a.await_agreement(long_enough));
    auto other =
        std::async(std::launch::async, [&] { return routing(b).pin("big", "d", long_enough); });
    const result<> to_c = routing(a).pin("big", "c", long_enough), to_d = other.get();
    for (const result<>& each : {to_c, to_d})
      CHECK((each || each.error() == errc::pin_conflict));
    CHECK(eventually([&] {
      const auto left = pinned_members(a, "big");
      return left == pinned_members(b, "big") &&
             ((to_c && left == member_names{"c"}) || (to_d && left == member_names{"d"}));
    }));
  }
}

TEST_CASE(
    "if a key is pinned to two members, the newer pin wins, regardless of the order of arrival",
    "[cluster][routing]") {
  test_cluster all;
  cluster& a = all.add(all.options_of("a"));
  cluster& b = all.add(all.options_of("b"));
  struct pin_order {
    std::string key;
    std::uint64_t first_at_b, then_at_a;
    std::string winner;
  };
  for (const pin_order& each :
       {pin_order{"older", 5, 4, "b"}, {"newer", 5, 6, "a"}, {"tie", 5, 5, "a"}}) {
    CAPTURE(each.key);
    pin_with_generation(a, each.key, "b", each.first_at_b);
    pin_with_generation(b, each.key, "a", each.then_at_a);
    CHECK(eventually([&] {
      return pinned_members(a, each.key) == member_names{each.winner} &&
             pinned_members(b, each.key) == member_names{each.winner};
    }));
    CHECK(a.ring().owns(each.winner, each.key));
  }
}

TEST_CASE(
    "pin() replaces a pin dated in the future, but fails if that pin has the maximum generation",
    "[cluster][routing]") {
  test_cluster all;
  cluster& a = all.add(all.options_of("a"));
  all.add(all.options_of("b"));
  pin_with_generation(a, "big", "b", far_ahead);
  REQUIRE(eventually([&] { return !pinned_members(a, "big").empty(); }));
  REQUIRE(routing(a).pin("big", "a", long_enough));
  CHECK(pinned_members(a, "big") == member_names{"a"});

  // No generation is above this one, so b drops its new pin immediately, as if it had lost a race.
  pin_with_generation(a, "big", "a", max_pin_generation);
  CHECK(routing(a).pin("big", "b", long_enough).error() == errc::pin_conflict);
  CHECK(pinned_members(a, "big") == member_names{"a"});
}

TEST_CASE(
    "if a pin is moved to a member that is still joining, the old pin remains until that member "
    "serves",
    "[cluster][routing]") {
  test_cluster all;
  auto config = all.options_of("a");
  config.pins = {"big"};
  cluster& a = all.add(config);
  config = all.options_of("b");
  cluster& b = all.add(config, member_phase::joining);
  REQUIRE(routing(a).pin("big", "b", long_enough));
  CHECK(pinned_members(a, "big") == member_names{"a", "b"});
  b.serve();
  CHECK(eventually([&] { return pinned_members(a, "big") == member_names{"b"}; }));
}

TEST_CASE("two members that both have the same pin in their options both keep it",
          "[cluster][routing]") {
  test_cluster all;
  for (const char* name : {"a", "b"}) {
    auto config = all.options_of(name);
    config.pins = {"big"};
    all.add(config);
  }
  cluster& b = *all.members[1];
  REQUIRE(b.await_agreement(long_enough));
  CHECK(b.ring().owns("a", "big"));
  CHECK(pinned_members(b, "big") == member_names{"a", "b"});
}

TEST_CASE(
    "a pin that was moved while its member was isolated doesn't return when the partition heals",
    "[cluster][routing][long]") {
  testing::network network;
  cluster a(network.options("a")), b(network.options("b")), c(network.options("c"));
  for (cluster* each : {&a, &b, &c})
    each->serve();
  REQUIRE(eventually([&] { return a.ring().size() == 3 && c.ring().size() == 3; }));
  // These members fail quickly, so on a stalled machine a request may have to be retried.
  REQUIRE(eventually([&] { return !!routing(a).pin("kept", "c"); }));
  REQUIRE(eventually([&] { return !!routing(a).pin("moved", "c"); }));
  network.partition({"c"});
  CHECK(eventually([&] {
    return routing(a).unpin("kept", std::chrono::milliseconds(100)).error() == errc::unreachable;
  }));
  REQUIRE(eventually([&] { return !!routing(a).pin("moved", "b"); }));
  network.heal();
  CHECK(eventually([&] {
    return pinned_members(a, "moved") == member_names{"b"} &&
           pinned_members(a, "kept") == member_names{"c"};
  }));
}

TEST_CASE(
    "the pins file restores pins and dedication after a restart, except those that were removed",
    "[cluster][routing]") {
  const lifering_test::scratch_directory directory;
  const std::string file = directory / "pins";
  test_cluster all;
  cluster& a = all.add(all.options_of("a"));
  auto config = all.options_of("b");
  config.pins_file = file;
  config.pins = {"configured"};
  all.add(config);
  const auto restart_b = [&](auto meanwhile) {
    REQUIRE(all.members.back()->leave(long_enough));
    all.members.pop_back();
    REQUIRE(eventually([&] { return a.members().size() == 1; }));
    meanwhile();
    all.add(all.network.attach(config));
  };
  const std::string binary("\xff\0\n ", 4);
  for (const std::string& key : member_names{binary, "unpinned", "moved"})
    REQUIRE(routing(a).pin(key, "b", long_enough));
  pin_with_generation(a, "away", "b", far_ahead);
  REQUIRE(routing(a).unpin("unpinned", long_enough));
  REQUIRE(routing(a).pin("moved", "a", long_enough));
  REQUIRE(routing(a).unpin("moved", long_enough));
  REQUIRE(routing(a).dedicate("b", true, long_enough));

  config.pins.clear();
  restart_b([&] {
    REQUIRE(eventually([&] { return !monitor(a).tombstones().empty(); }));
    CHECK(routing(a).unpin("away", long_enough));  // The pin of a left member is no obstacle.
    REQUIRE(routing(a).pin("away", "a", long_enough));
  });
  CHECK(eventually([&] { return pinned_members(a, "away") == member_names{"a"}; }));
  CHECK(pinned_members(a, binary) == member_names{"b"});
  CHECK(routing(a).pins().size() == 2);
  CHECK(all.members.back()->self().claims.dedicated);

  REQUIRE(routing(a).dedicate("b", false, long_enough));
  restart_b([] {});
  CHECK(routing(a).pins().size() == 2);
  CHECK_FALSE(all.members.back()->self().claims.dedicated);
  for (const bool is_in_options : {true, false}) {
    config.dedicated = is_in_options;
    restart_b([] {});
    CHECK(all.members.back()->self().claims.dedicated == is_in_options);
  }
}

TEST_CASE("a pin that a newer pin replaces is also removed from the pins file",
          "[cluster][routing]") {
  const lifering_test::scratch_directory directory;
  test_cluster all;
  auto config = all.options_of("a");
  config.pins_file = directory / "pins";
  cluster& a = all.add(config);
  all.add(all.options_of("b"));
  const auto is_in_file = [&] {
    return lifering_test::content_of(config.pins_file).find("tenant") != std::string::npos;
  };
  pin_with_generation(a, "tenant", "a", 5);
  CHECK(is_in_file());
  pin_with_generation(a, "tenant", "b", 6);
  CHECK(eventually([&] { return !is_in_file(); }));
}

TEST_CASE("an unusable pins file causes one warning, and the member still starts",
          "[cluster][routing]") {
  const lifering_test::scratch_directory directory;
  const std::string file = directory / "pins";
  test_cluster all;
  auto config = all.options_of("a");
  config.pins_file = file;
  config.level = log_level::warning;
  {
    cluster first(config);
    first.serve();
    REQUIRE(routing(first).pin("big", "a", long_enough));
    // The file is complete when the call returns, so a crash now would lose nothing.
    std::filesystem::copy_file(file, file + ".copy");
  }
  std::filesystem::rename(file + ".copy", file);
  const auto size = std::filesystem::file_size(file);
  std::string warning = "Failed to restore pins from";
  SECTION("intact") {
    warning.clear();
  }
  SECTION("truncated") {
    std::filesystem::resize_file(file, size - 1);
  }
  SECTION("corrupted") {
    std::fstream(file).seekp(-9, std::ios::end).put('x');
  }
  SECTION("of another cluster") {
    config.cluster = "other";
  }
  SECTION("incompatible with the placement") {
    config.placement = placement_options::classic();
    CHECK_THROWS_WITH(cluster(all.network.attach(config)).serve(),
                      Catch::Matchers::ContainsSubstring(file));
    CHECK(std::filesystem::file_size(file) == size);
    return;
  }
  SECTION("in a directory that is missing") {
    config.pins_file += ".missing/pins";
    warning = "Failed to save pins to";
  }
  lifering_test::log_recorder log;
  config.log = log.sink();
  cluster second(all.network.attach(config));
  second.serve();
  CHECK(second.self().claims.pins.contains("big") == warning.empty());
  CHECK(eventually([&] { return warning.empty() || log.contains(warning); }));
  second.stop();
  const auto is_about_file = [&](const std::string& line) {
    return line.find("pins from") != line.npos || line.find("pins to") != line.npos;
  };
  CHECK(std::ranges::count_if(log.lines(), is_about_file) == (warning.empty() ? 0 : 1));
}

TEST_CASE(
    "a dedicated member owns only its pinned keys, which move to other members when it drains",
    "[cluster][routing]") {
  test_cluster all;
  cluster& a = all.add(all.options_of("a"));
  auto config = all.options_of("canary");
  config.pins = {"big"};
  config.dedicated = true;
  cluster& canary = all.add(config);
  CHECK(a.ring().owns("canary", "big"));
  CHECK(a.ring().share("canary") == 1U << 22);
  REQUIRE(routing(a).dedicate("canary", false, long_enough));
  CHECK(a.ring().share("canary") > 1U << 30);
  canary.drain();
  REQUIRE(canary.await_agreement(long_enough));
  CHECK(to_string(routing(a).pins().at(0)) == R"("big" is pinned to "canary", but owned by "a")");
  CHECK(member_diagnostics(canary).component_metrics().at(0).value == 0);  // The pin has no effect.

  config.placement = placement_options::classic();
  CHECK(config.validate().value().code == errc::invalid_placement);
}

TEST_CASE(
    "a pin that doesn't fit into the member's record is rejected, as is a claim of an invalid "
    "segment",
    "[cluster][routing]") {
  test_cluster all;
  cluster& a = all.add(all.options_of("a"));
  cluster& b = all.add(all.options_of("b"));
  b.update({.metadata = std::string(512, 'm')});
  REQUIRE(claim_segments(b, {9, 3, 9}));
  CHECK(std::ranges::count(member_diagnostics(b).component_metrics(), "routing_claim",
                           &metric::name) == 2);
  CHECK(lifering_test::held(b.ring()).claim_of(3) != nullptr);
  CHECK_THROWS(claim_segments(b, {1024}));
  result<> pinned;
  std::size_t count = 0;
  while ((pinned = routing(a).pin(std::string(200, 'k') + std::to_string(count), "b", long_enough)))
    ++count;
  CHECK(pinned.error() == errc::too_many_claims);
  CHECK(count == 3);
  REQUIRE(a.await_agreement(long_enough));
  CHECK(routing(a).pins().size() == count);
}

TEST_CASE(
    "pin() fits the longest key into the smallest datagram, and fails if the target is "
    "unresponsive",
    "[routing]") {
  test_cluster all;
  auto config = all.options_of("a");
  config.limits.datagram = 512;
  cluster& a = all.add(config);
  CHECK(routing(a).pin(std::string(255, 'k'), "a", long_enough));
  config = all.options_of("b");
  config.limits.datagram = 512;
  all.add(config);
  all.network.partition({"b"});
  CHECK(routing(a).pin("key", "b", std::chrono::milliseconds(20)).error() == errc::timed_out);
}

TEST_CASE("pin() and dedicate() fail with any placement other than slots", "[routing]") {
  auto options = lifering_test::member_options("a");
  options.placement = lifering::placement_options::classic();
  lifering::cluster member(options);
  const lifering::routing pins(lifering_test::start_serving(member));
  CHECK(pins.pin("key", "a").error() == lifering::errc::invalid_placement);
  CHECK(pins.dedicate("a", true).error() == lifering::errc::invalid_placement);
  CHECK(pins.pins().empty());
}

TEST_CASE(
    "a service ring contains only the members that offer the service, and has separate events",
    "[cluster][routing]") {
  std::mutex mutex;
  std::vector<ring_event> events;
  std::vector<std::string> main_events;
  test_cluster all;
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
  REQUIRE(routing(a).pin("k", "b", long_enough));
  CHECK(a.ring("history").owns("a", "k"));  // The pinned member is not on this ring yet.

  // This changes no owner of the cluster ring, so only the services can make await_agreement()
  // wait.
  b.update({.services = {{"history", "b:2"}}});
  REQUIRE(b.await_agreement(long_enough));
  CHECK(a.ring("history").size() == 2);
  CHECK(a.ring("history").fingerprint() == b.ring("history").fingerprint());
  CHECK(a.ring("history").fingerprint() == a.ring().fingerprint());
  CHECK(a.owner("history", "k").value().services.at("history") == "b:2");
  CHECK(lifering_test::held(a.ring("history")).claims().size() == 1);

  const auto last = a.ring("history").fingerprint();
  a.stop();  // Delivers all events.
  const std::lock_guard lock(mutex);
  REQUIRE(!events.empty());
  CHECK(events.front().before.size() == 1);
  CHECK(events.back().fingerprint == last);
  for (const ring_event& each : events) {
    CHECK(each.moved * 0x1p32 == static_cast<double>(diff(each.before, each.after).moved()));
    CHECK(each.service == "history");
    CHECK(each.number == 0);
  }
  CHECK(std::ranges::all_of(main_events, &std::string::empty));
}

TEST_CASE("a service ring that is in use reflects each change of a member", "[cluster][routing]") {
  test_cluster all;
  cluster& a = all.add(all.options_of("a"));
  cluster& b = all.add(all.options_of("b", {{"history", "b:1"}}));
  const auto follows = [&](const member_update& change) {
    b.update(change);
    return eventually([&] {
      const member self = b.self();
      const auto owner = a.owner("history", "k");
      return owner && owner->services == self.services && owner->service == self.service &&
             owner->metadata == self.metadata &&
             lifering_test::held(a.ring("history")).find("b")->weight == self.weight;
    });
  };
  CHECK(follows({}));
  CHECK(follows({.services = {{"history", "b:2"}}}));
  CHECK(follows({.service = "b:80"}));
  CHECK(follows({.metadata = "new"}));
  CHECK(follows({.weight = 3}));
  b.drain();
  CHECK(eventually([&] { return !a.owner("history", "k"); }));
  b.serve();
  CHECK(follows({}));
  b.update({.services = {{"history", ""}}});
  CHECK(eventually([&] { return a.ring("history").empty(); }));
}

TEST_CASE("a member uses at most 64 service rings", "[cluster][routing]") {
  test_cluster all;
  const cluster member(all.options_of("a"));
  for (int i = 0; i < 64; ++i)
    CHECK(member.ring(std::to_string(i)).empty());
  CHECK_THROWS(member.ring("64"));
  CHECK(member.ring("63").empty());
}

TEST_CASE(
    "during warm-up, a member starts at a tenth of its weight and then reaches its full weight",
    "[cluster][routing]") {
  test_cluster all;
  auto config = all.options_of("slow");
  config.weight = 2;
  config.warm_up = std::chrono::hours(24);
  cluster& slow = all.add(config);
  CHECK(slow.self().weight.thousandths() == 200);
  CHECK(eventually([&] { return member_diagnostics(slow).warming_up(); }));

  config = all.options_of("quick");
  config.warm_up = std::chrono::milliseconds(100);
  cluster& quick = all.add(config, member_phase::joining);
  quick.serve();
  CHECK(eventually([&] {
    const auto ring = slow.ring();
    return ring.find("quick") != nullptr && ring.find("quick")->weight == weight{};
  }));
  CHECK_FALSE(member_diagnostics(quick).warming_up());
}

TEST_CASE(
    "without encryption a pin request is sent over a stream, and the receiver logs its sender",
    "[routing]") {
  lifering_test::log_recorder log;
  test_cluster all;
  cluster& a = all.add(all.options_of("a"));
  auto logging = all.options_of("b");
  logging.level = log_level::warning;
  logging.log = log.sink();
  cluster& b = all.add(logging);
  const auto streams = [&a] {
    const auto samples = monitor(a).stats();
    return std::ranges::find(samples, "streams_opened", &metric::name)->value;
  };
  const double before = streams();
  REQUIRE(routing(a).pin("key", "b", long_enough));
  CHECK(eventually([&] { return streams() > before; }));
  b.stop();
  CHECK(log.contains("at the request of member \"a\" at " + a.self().address.to_string()));
}

}  // namespace
}  // namespace routing_test
