// Whether a member is alone, joined or rejected, and what it owns meanwhile.
#include <lifering/testing.hpp>

#include "cluster/facade_support.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::connectivity;
using lifering::errc;
using lifering::event_kind;

TEST_CASE("events, the monitor and a metric all report whether a member is alone or has joined",
          "[connectivity]") {
  cluster first(member_options("a"));
  first.start().serve();
  event_recorder seen;
  cluster second(member_options("b"));
  seen.attach(second);
  second.start().serve();
  CHECK(monitor(second).connectivity() == connectivity::alone);
  CHECK(stat(second, "connectivity", "alone") == 1);
  second.join(seeds_of(first)).or_throw();
  CHECK(monitor(second).connectivity() == connectivity::joined);
  CHECK(stat(second, "connectivity", "alone") == 0);
  CHECK(stat(second, "connectivity", "joined") == 1);
  first.leave().or_throw();
  CHECK(eventually([&] { return monitor(second).connectivity() == connectivity::alone; }));
  second.stop();
  std::vector<connectivity> reported;
  for (const auto& each : seen.all_of<lifering::connectivity_event>())
    reported.push_back(each.connectivity);
  CHECK(reported == std::vector{connectivity::alone, connectivity::joined, connectivity::alone});
}

TEST_CASE("a member that must not serve alone owns nothing until it has joined", "[connectivity]") {
  auto options = member_options("a");
  options.serve_alone = false;
  cluster first(options);
  first.start().serve();
  first.serve();
  CHECK_FALSE(first.owner("key"));

  SECTION("the only seed bootstraps the cluster") {
    first.join(seeds_of(first)).or_throw();
    CHECK(first.owns("key"));
  }
  SECTION("one of several seeds waits for a second member, and keeps serving after that has left") {
    CHECK(first.join({seeds_of(first).front(), "127.0.0.1:1"}).error() == errc::no_seed_responded);
    CHECK_FALSE(first.owner("key"));
    options.name = "b";
    cluster second(options);
    start_serving(second).join(seeds_of(first)).or_throw();
    CHECK(second.ring().find("b") != nullptr);
    CHECK(eventually([&] { return first.ring().size() == 2 && second.ring().size() == 2; }));
    second.leave().or_throw();
    CHECK(eventually([&] { return monitor(first).connectivity() == connectivity::alone; }));
    CHECK(first.owns("key"));
  }
}

TEST_CASE("with bootstrap_expect, no key has an owner until that many members have joined",
          "[connectivity]") {
  const auto expecting_three = [](std::string name) {
    auto options = member_options(std::move(name));
    options.bootstrap_expect = 3;
    return options;
  };
  cluster a(expecting_three("a"));
  cluster b(expecting_three("b"));
  cluster c(expecting_three("c"));
  for (cluster* each : {&a, &b, &c})
    each->start().serve();
  a.join(seeds_of(a)).or_throw();
  b.join(seeds_of(a)).or_throw();
  CHECK_FALSE(a.owner("key"));
  CHECK_FALSE(b.owner("key"));
  CHECK_THAT(b.readiness().reason, Catch::Matchers::ContainsSubstring("than bootstrap_expect"));

  b.drain();  // A draining peer must not count as a sign of a bootstrapped cluster.
  b.await_agreement(patience).or_throw();
  a.await_agreement(patience).or_throw();
  CHECK(b.self().phase == lifering::member_phase::joining);
  CHECK_FALSE(a.owner("key"));
  b.serve();

  c.join(seeds_of(a)).or_throw();
  CHECK(eventually([&] { return a.ring().size() == 3 && b.ring().size() == 3; }));
}

TEST_CASE(
    "a member that its peer rejects reports the rejection, owns no keys, and uses the peer's ring",
    "[connectivity][long]") {
  cluster first(member_options("a"));
  first.start().serve();
  auto options = reserved_port_options("b");
  {
    cluster crashes(options);
    start_serving(crashes).join(seeds_of(first)).or_throw();
    REQUIRE(monitor(first).wait_for(2, patience));
    options.bind = seeds_of(crashes).front();
  }
  REQUIRE(eventually([&] { return !find_member(first, "b"); }));
  options.advertise = "127.0.0.1:1";
  cluster second(options);
  start_serving(second).join(seeds_of(first), ignore_result);
  REQUIRE(eventually([&] { return monitor(second).connectivity() == connectivity::rejected; }));
  CHECK(second.ring().fingerprint() == first.ring().fingerprint());
  CHECK_FALSE(second.owns("key"));
}

TEST_CASE("with take_all_when_isolated, an isolated member owns every key",
          "[connectivity][long]") {
  lifering::testing::network network;
  auto options = network.options("a");
  options.take_all_when_isolated = true;
  cluster a(options), b(network.options("b")), c(network.options("c"));
  for (cluster* each : {&a, &b, &c})
    each->start().serve();
  REQUIRE(eventually([&] { return a.ring().size() == 3 && a.await_agreement(patience); }));
  network.partition({"a"});
  CHECK(eventually([&] { return a.ring().size() == 1; }));
}
