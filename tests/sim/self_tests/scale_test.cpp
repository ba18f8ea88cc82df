// How costs grow with the number of members: small versions of tests/bench/bench_crowd.cpp.
#include <algorithm>

#include "sim/crowd.hpp"
#include "sim/simulation.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering;
using namespace lifering::sim;
using namespace std::chrono_literals;

TEST_CASE(
    "in a continuous rollout, each leave completes promptly, but not before peers update their "
    "rings",
    "[scale]") {
  const duration ring_coalescing_time = GENERATE(300ms, 2000ms);
  const unsigned crash_every = GENERATE(0u, 4u);
  crowd in(60, 1, ring_coalescing_time);
  in.roll(8, 5s, crash_every);
  REQUIRE(in.counted.leaves.size() > 20);
  CHECK(in.counted.leaves_too_early == 0);
  CHECK(std::ranges::max(in.counted.leaves) <
        ring_coalescing_time + (crash_every == 0 ? 500ms : 1500ms));
  CHECK(in.counted.false_failures == 0);
  in.run(2s);
  CHECK(in.run_until([&] { return in.rings_agree(); }) < ring_coalescing_time + 2s);
}

TEST_CASE(
    "the traffic per member for one restart less than doubles in a cluster eight times as large",
    "[scale]") {
  const auto bytes_for_each_member = [](member_id size) {
    crowd in(size, 1);
    in.leave(size, true);
    in.run(4s);
    CHECK(in.rings_agree());
    CHECK(in.counted.whole_views == 0);
    return in.counted.bytes / size;
  };
  CHECK(bytes_for_each_member(400) < 2 * bytes_for_each_member(50));
}

TEST_CASE("the rings of up to 100 members usually agree within 50 ms of a change", "[scale]") {
  const member_id size = GENERATE(10U, 50U, 100U);
  crowd in(size, 1);
  int agreements = 0;
  for (int round = 0; round < 40; ++round) {
    in.run(1s);
    for (const member_id which : {2U, 3U}) {
      in.all.set_phase(which, round % 2 == 0 ? member_phase::draining : member_phase::serving);
      in.run(50ms);
    }
    if (in.rings_agree()) ++agreements;
  }
  CHECK(agreements >= 30);
}

TEST_CASE("an idle member sends less than 2 kB/s on any network that the guarantees allow",
          "[scale][long]") {
  // Round trips are shorter than the profile's probe_timeout.
  const std::string network =
      GENERATE("latency 1ms..1ms", "latency 60ms..60ms", "latency 99ms..99ms", "latency 1ms..99ms",
               "profile wan\nlatency 400ms..500ms", "profile wan\nlatency 740ms..740ms");
  const std::string text = "nodes 100\n" + network + "\nloss 0.1\nencrypted\nuntil 90s\n" +
                           "expect at most 2000 bytes per second after 45s";
  INFO(text);
  CHECK(simulation(parse_scenario(text, "idle"), 1).run().passed());
}
