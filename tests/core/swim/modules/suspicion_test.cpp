// Suspicion timeouts, and how accusers are counted (Lifeguard, section IV-B).
#include "swim/state/suspicion.hpp"

#include <chrono>
#include <string>

#include "support/assertions/catch.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace std::chrono_literals;

namespace {

/// Equal within a millisecond, which is what memberlist rounds to.
bool near(base::duration a, base::duration b) {
  return a - b < 1ms && b - a < 1ms;
}

}  // namespace

TEST_CASE("each confirmation shortens a suspicion by Lifeguard's formula", "[swim]") {
  // Lifeguard IV-B with K = 3: ln(C + 1) / ln(4).
  const base::duration min = 10s;
  const base::duration max = 60s;
  CHECK(suspicion_timeout(min, max, 0, 3) == 60s);
  CHECK(near(suspicion_timeout(min, max, 1, 3), 35s));
  CHECK(near(suspicion_timeout(min, max, 2, 3), 20'376ms));  // 60 - 50 * .79248
  CHECK(suspicion_timeout(min, max, 3, 3) == 10s);
  CHECK(suspicion_timeout(min, max, 4, 3) == 10s);
  CHECK(suspicion_timeout(min, max, 4'000'000'000u, 3) == 10s);
}

TEST_CASE("suspicion timeouts match the values in memberlist's tests", "[swim]") {
  // suspicion_test.go: k = 3, min 2 s, max 30 s, without the time that has passed already.
  CHECK(suspicion_timeout(2s, 30s, 0, 3) == 30s);
  CHECK(near(suspicion_timeout(2s, 30s, 1, 3), 16s));
  CHECK(near(suspicion_timeout(2s, 30s, 2, 3), 7'810ms));
  CHECK(suspicion_timeout(2s, 30s, 3, 3) == 2s);
  // Two confirmations expected: LAN, ten members.
  CHECK(suspicion_timeout(4s, 24s, 0, 2) == 24s);
  CHECK(near(suspicion_timeout(4s, 24s, 1, 2), 11'381ms));
  CHECK(suspicion_timeout(4s, 24s, 2, 2) == 4s);
}

TEST_CASE("if no confirmations are expected, a suspicion starts with the minimum timeout",
          "[swim]") {
  CHECK(suspicion_timeout(4s, 24s, 0, 0) == 4s);
  CHECK(suspicion_timeout(4s, 24s, 7, 0) == 4s);
}

TEST_CASE("each confirmation shortens the suspicion timeout, down to the minimum", "[swim]") {
  for (unsigned expected = 1; expected <= 16; ++expected) {
    base::duration before = suspicion_timeout(3s, 20s, 0, expected);
    CHECK(before == 20s);
    for (unsigned confirmations = 1; confirmations <= expected; ++confirmations) {
      const base::duration now = suspicion_timeout(3s, 20s, confirmations, expected);
      CHECK(now < before);
      CHECK(now >= 3s);
      before = now;
    }
    CHECK(before == 3s);
  }
}

TEST_CASE("suspicion timeouts of several weeks do not overflow", "[swim]") {
  const base::duration weeks = std::chrono::hours(24 * 7 * 5);
  CHECK(suspicion_timeout(0s, weeks, 0, 3) == weeks);
  CHECK(near(suspicion_timeout(0s, weeks, 1, 3), weeks / 2));
}

TEST_CASE("the minimum suspicion timeout is constant for up to ten members", "[swim]") {
  for (const std::size_t members : {0u, 1u, 2u, 5u, 9u, 10u})
    CHECK(suspicion_minimum(4, members, 1s) == 4s);
  CHECK(suspicion_minimum(4, 12, 1s) > 4s);
}

TEST_CASE("the minimum suspicion timeout stops growing at 100 members", "[swim]") {
  CHECK(suspicion_minimum(4, 99, 1s) < 8s);
  for (const std::size_t members : {100u, 101u, 1000u, 10'000u})
    CHECK(suspicion_minimum(4, members, 1s) == 8s);
}

TEST_CASE("the minimum suspicion timeout scales with log(members), the multiplier and the interval",
          "[swim]") {
  CHECK(suspicion_minimum(4, 50, 1s) == 6'792ms);  // the logarithm kept to three places
  CHECK(suspicion_minimum(2, 50, 500ms) == 1'698ms);
  CHECK(suspicion_minimum(6, 50, 5s) == 50'940ms);
}

TEST_CASE("a suspicion counts each accuser once, up to max_accusers", "[swim]") {
  suspicion running;
  CHECK(running.add({"a", 1, false}));
  CHECK_FALSE(running.add({"a", 1, false}));
  CHECK_FALSE(running.add({"a", 2, false}));  // another epoch of it isn't independent
  CHECK(running.accusers.size() == 1);
  for (std::size_t i = 1; i < suspicion::max_accusers; ++i)
    CHECK(running.add({"b" + std::to_string(i), 1, false}));
  CHECK_FALSE(running.add({"one too many", 1, true}));
  CHECK(running.accusers.size() == suspicion::max_accusers);
  CHECK(running.find("a") != nullptr);
  CHECK(running.find("one too many") == nullptr);
  CHECK(running.port_closed_count() == 0);
}

TEST_CASE("an accuser's later report of a closed port is recorded, and is never cleared",
          "[swim]") {
  suspicion running;
  running.add({"a", 1, false});
  CHECK(running.port_closed_count() == 0);
  CHECK_FALSE(running.add({"a", 1, true}));
  CHECK(running.port_closed_count() == 1);
  running.add({"a", 1, false});
  CHECK(running.port_closed_count() == 1);
}

TEST_CASE(
    "a suspect's host counts as unreachable if at least three members suspect it and all report it "
    "unreachable",
    "[swim]") {
  suspicion running;
  running.add({.name = "a", .unreachable = true});
  running.add({.name = "b", .unreachable = true});
  CHECK_FALSE(running.is_host_unreachable());
  running.add({.name = "c", .unreachable = true});
  CHECK(running.is_host_unreachable());
  running.add({.name = "d"});
  CHECK_FALSE(running.is_host_unreachable());
}
