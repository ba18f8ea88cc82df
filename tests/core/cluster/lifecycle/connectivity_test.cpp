// Whether a member is alone, joined or rejected, and what it owns meanwhile.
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
  first.serve();
  event_recorder seen;
  cluster second(member_options("b"));
  seen.attach(second);
  second.serve();
  CHECK(monitor(second).connectivity() == connectivity::alone);
  CHECK(stat(second, "connectivity", "alone") == 1);
  monitor(second).join(seeds_of(first)).or_throw();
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

TEST_CASE("one of two seeds waits for a second member, and keeps serving after that has left",
          "[connectivity]") {
  auto options = member_options("a");
  options.bind = own_host() + ":17001";
  options.seeds = {options.bind, own_host() + ":17002"};
  cluster first(options);
  first.start().or_throw();
  first.serve();  // Only an operator can end the wait.
  CHECK_FALSE(first.owner("key"));
  CHECK_THAT(first.readiness().reason,
             Catch::Matchers::ContainsSubstring(options.seeds[1] + " (connection refused)"));
  options.name = "b";
  options.bind = options.seeds[1];
  cluster second(options);
  second.start().or_throw();
  CHECK(eventually([&] { return first.ring().size() == 2 && second.ring().size() == 2; }));
  second.leave().or_throw();
  CHECK(eventually([&] { return monitor(first).connectivity() == connectivity::alone; }));
  CHECK(first.owns("key"));
}

TEST_CASE("with a quorum, no key has an owner until that many members have joined",
          "[connectivity]") {
  const auto expecting_three = [](std::string name) {
    auto options = member_options(std::move(name));
    options.quorum = 3;
    return options;
  };
  cluster a(expecting_three("a"));
  cluster b(expecting_three("b"));
  cluster c(expecting_three("c"));
  for (cluster* each : {&a, &b, &c})
    each->serve();
  monitor(a).join(seeds_of(a)).or_throw();
  monitor(b).join(seeds_of(a)).or_throw();
  CHECK_FALSE(a.owner("key"));
  CHECK_FALSE(b.owner("key"));
  CHECK_THAT(b.readiness().reason, Catch::Matchers::ContainsSubstring("than the quorum of 3"));

  b.drain();  // A draining peer must not count as a sign of a bootstrapped cluster.
  b.await_agreement(patience).or_throw();
  a.await_agreement(patience).or_throw();
  CHECK(b.self().phase == lifering::member_phase::joining);
  CHECK_FALSE(a.owner("key"));
  b.serve();

  monitor(c).join(seeds_of(a)).or_throw();
  CHECK(eventually([&] { return a.ring().size() == 3 && b.ring().size() == 3; }));
}

TEST_CASE(
    "a member that its peer rejects reports the rejection, owns no keys, and uses the peer's ring",
    "[connectivity][long]") {
  cluster first(member_options("a"));
  first.serve();
  auto options = reserved_port_options("b");
  {
    cluster crashes(options);
    monitor(start_serving(crashes)).join(seeds_of(first)).or_throw();
    REQUIRE(monitor(first).wait_for(2, patience));
    options.bind = seeds_of(crashes).front();
  }
  REQUIRE(eventually([&] { return !find_member(first, "b"); }));
  options.advertise = "127.0.0.1:1";
  cluster second(options);
  monitor(start_serving(second)).join(seeds_of(first), ignore_result);
  REQUIRE(eventually([&] { return monitor(second).connectivity() == connectivity::rejected; }));
  CHECK(second.ring().fingerprint() == first.ring().fingerprint());
  CHECK_FALSE(second.owns("key"));
}
