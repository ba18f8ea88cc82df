// Phases, weights, health reports, tombstones and agreement.
#include <lifering/cluster/routing.hpp>

#include "cluster/facade_support.hpp"
#include "internal/internal_services.hpp"
#include "internal/member_diagnostics.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/held.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;
using lifering::event_kind;
using lifering::member_phase;

namespace {

bool serves(const cluster& in, std::string_view name) {
  return lifering_test::held(in.ring()).find(name) != nullptr;
}

}  // namespace

TEST_CASE("a member that is unhealthy for long enough drains, and serves when it is healthy again",
          "[role]") {
  auto options = member_options("b");
  options.health.bad_for = 200ms;
  options.health.good_for = 400ms;
  pair_of_members both(std::move(options));
  const auto begin = std::chrono::steady_clock::now();
  monitor(both.second).set_health(false);
  CHECK(eventually([&] { return !serves(both.first, "b"); }));
  CHECK(std::chrono::steady_clock::now() - begin >= 200ms);
  CHECK(both.first.members().size() == 2);
  // The list of members follows its ring.
  CHECK(eventually([&] { return find_member(both.first, "b")->phase == member_phase::draining; }));
  CHECK(stat(both.second, "unhealthy") == 1);

  // serve() is remembered, but doesn't override bad health.
  both.second.serve();
  both.second.update({.metadata = "later"});
  CHECK(eventually([&] { return find_member(both.first, "b")->metadata == "later"; }));
  CHECK_FALSE(serves(both.first, "b"));

  const auto again = std::chrono::steady_clock::now();
  monitor(both.second).set_health(true);
  CHECK(eventually([&] { return serves(both.first, "b"); }));
  CHECK(std::chrono::steady_clock::now() - again >= 400ms);
  CHECK(stat(both.second, "unhealthy") == 0);
}

TEST_CASE("an unhealthy member takes its keys back if no healthy peer can hold them", "[role]") {
  auto options = never_failing_options("b");
  options.health = {.bad_for = 0ms, .good_for = 1h};
  pair_of_members both(options, never_failing_options("a"));
  monitor(both.second).set_health(false);
  REQUIRE(eventually([&] { return !serves(both.first, "b"); }));
  const std::string cause = GENERATE("shared fault", "drain", "weight 0", "dedicated", "service");
  if (cause == "shared fault") monitor(both.first).set_health(false);
  if (cause == "drain") both.first.drain();
  if (cause == "weight 0") both.first.update({.weight = 0});
  if (cause == "dedicated") lifering::routing(both.first).dedicate("a").or_throw();
  if (cause == "service") both.second.update({.services = {{"search", "b:80"}}});
  CHECK(eventually([&] { return serves(both.first, "b") && both.second.readiness(); }));
  CHECK(stat(both.second, "unhealthy") == 1);
}

TEST_CASE("an unhealthy member drains even if no peer has its cache or its router", "[role]") {
  auto options = never_failing_options("b");
  options.health.bad_for = 0ms;
  options.services = {{"cache", lifering::component_ring_marker},
                      {"lifering.port.cache", "10.0.0.2:7948"},
                      {"lifering.http.shop", "10.0.0.2:8080"}};
  pair_of_members both(options, never_failing_options("a"));
  REQUIRE(eventually([&] { return serves(both.first, "b"); }));
  monitor(both.second).set_health(false);
  CHECK(eventually([&] { return !serves(both.first, "b"); }));
}

TEST_CASE("an unhealthy member keeps serving if no peer is in its ownership group", "[role]") {
  auto options = never_failing_options("b");
  options.health.bad_for = 0ms;
  options.services = {{"jobs", lifering::component_ring_marker},
                      {lifering::lease_service_prefix + std::string("jobs"), "1"}};
  pair_of_members both(options, never_failing_options("a"));
  REQUIRE(eventually([&] { return serves(both.first, "b") && serves(both.second, "a"); }));
  monitor(both.second).set_health(false);
  REQUIRE(eventually([&] { return stat(both.second, "unhealthy") == 1; }));
  REQUIRE(both.second.await_agreement(1min));
  CHECK(serves(both.first, "b"));
}

TEST_CASE("a drained member that becomes healthy stays drained", "[role]") {
  auto options = member_options("b");
  options.health.bad_for = 0ms;
  options.health.good_for = 0ms;
  pair_of_members both(std::move(options));
  both.second.drain();
  monitor(both.second).set_health(false);
  monitor(both.second).set_health(true);
  both.second.update({.metadata = "later"});
  CHECK(eventually([&] { return find_member(both.first, "b")->metadata == "later"; }));
  CHECK_FALSE(serves(both.first, "b"));
  both.second.serve();
  CHECK(eventually([&] { return serves(both.first, "b"); }));
}

TEST_CASE("update() rejects a weight that is too large for the placement", "[role]") {
  auto options = member_options("a");
  options.placement = lifering::placement_options::mixed();
  cluster member(options);
  start_serving(member);
  CHECK(thrown_by([&] { member.update({.weight = 500'000}); }) == errc::too_many_points);
  CHECK(member.self().weight == 1);
}

TEST_CASE("tombstones() lists failed and left members, and force_leave() turns failed into left",
          "[role]") {
  cluster first(member_options("a"));
  first.serve();
  CHECK(monitor(first).tombstones().empty());
  {
    cluster crashes(member_options("crashed"));
    monitor(start_serving(crashes)).join(seeds_of(first)).or_throw();
    cluster leaves(member_options("gone"));
    monitor(start_serving(leaves)).join(seeds_of(first)).or_throw();
    leaves.leave().or_throw();
  }
  REQUIRE(eventually([&] { return monitor(first).tombstones().size() == 2; }));
  auto tombstones = monitor(first).tombstones();
  CHECK(tombstones[0].name == "crashed");
  CHECK(tombstones[0].state == lifering::member_state::failed);
  CHECK(tombstones[1].name == "gone");
  CHECK(tombstones[1].state == lifering::member_state::left);

  CHECK(monitor(first).force_leave("crashed"));
  CHECK(monitor(first).tombstones()[0].state == lifering::member_state::left);
  CHECK(monitor(first).force_leave("crashed").error() == errc::unknown_member);
  CHECK(monitor(first).force_leave("nobody").error() == errc::unknown_member);
}

TEST_CASE("the members_unreplaced metric counts a crashed member only if it owned keys",
          "[role][long]") {
  const std::string role = GENERATE("serving", "drained", "observer");
  CAPTURE(role);
  pair_of_members both;
  if (role == "drained") both.second.drain();
  if (role == "observer") both.second.update({.weight = 0});
  REQUIRE(both.second.await_agreement(patience));
  both.second.stop();
  REQUIRE(eventually(
      [&] { return lifering::member_diagnostics(both.first).unreplaced().size() == 1; }));
  CHECK(lifering::member_diagnostics(both.first).missing().empty() == (role != "serving"));
  CHECK(stat(both.first, "members_unreplaced") == (role == "serving" ? 1 : 0));
  CHECK(stat(both.first, "members_failed") == 1);
  CHECK(monitor(both.second).protocol_lag() == 0ms);
}

TEST_CASE("agreement() shows that a peer agrees again after a ring change, and omits a failed peer",
          "[role][long]") {
  pair_of_members both;
  const auto all_agree = [&] {
    const auto seen = monitor(both.first).agreement();
    return seen.agreeing == 1 && seen.differing == 0 && seen.unheard == 0 && seen.agreed_for &&
           seen.fingerprint == both.first.ring().fingerprint();
  };
  CHECK(eventually(all_agree));
  both.second.update({.weight = 3});
  CHECK(eventually([&] { return find_member(both.first, "b").value().weight == 3; }));
  CHECK(eventually(all_agree));
  const auto before = *monitor(both.first).agreement().agreed_for;
  CHECK(eventually([&] {
    const auto agreed = monitor(both.first).agreement().agreed_for;
    return agreed && *agreed > before;
  }));
  both.second.stop();  // Once it has failed, no peer is left to agree.
  CHECK(eventually([&] {
    const auto seen = monitor(both.first).agreement();
    return seen.agreeing == 0 && seen.unheard == 0;
  }));
}
