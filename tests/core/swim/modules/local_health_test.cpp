// Local health (Lifeguard, section IV-A) and the measured round trip: how they scale the papers'
// intervals and timeouts.
#include "swim/state/local_health.hpp"

#include <chrono>

#include "support/assertions/catch.hpp"
#include "swim/state/round_trip.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace std::chrono_literals;

TEST_CASE(
    "the local health score rises with each fault, falls with each success, and stays within its "
    "limits",
    "[swim]") {
  // After memberlist's awareness_test.go: each step changes the score that the previous one left.
  struct health_step {
    unsigned worsen, improve, score;
    base::duration timeout;
  };
  const health_step steps[] = {
      {0, 0, 0, 1s}, {0, 1, 0, 1s}, {0, 10, 0, 1s}, {1, 0, 1, 2s}, {0, 1, 0, 1s},
      {4, 0, 4, 5s}, {0, 1, 3, 4s}, {10, 0, 8, 9s}, {1, 0, 8, 9s}, {0, 1, 7, 8s},
      {0, 6, 1, 2s}, {0, 1, 0, 1s}, {0, 20, 0, 1s},
  };
  local_health health(8);
  for (const health_step& step : steps) {
    if (step.worsen != 0) health.worsen(step.worsen);
    for (unsigned i = 0; i < step.improve; ++i)
      health.improve();
    CAPTURE(step.worsen, step.improve, step.score);
    CHECK(health.score() == step.score);
    CHECK(health.scale(1s) == step.timeout);
  }
}

TEST_CASE(
    "at the worst health score, the interval is 9 s and the timeout is 4.5 s (Lifeguard IV-A)",
    "[swim]") {
  local_health health(8);
  health.worsen(100);
  CHECK(health.scale(1s) == 9s);
  CHECK(health.scale(500ms) == 4500ms);
}

TEST_CASE("before the first round-trip sample, the probe timeout is the configured value",
          "[swim]") {
  const round_trip trip;
  CHECK(trip.timeout(500ms) == 500ms);
}

TEST_CASE("the first round-trip sample sets the deviation to half of the sample (RFC 6298 2.2)",
          "[swim]") {
  round_trip trip;
  trip.sample(100ms);
  CHECK(trip.smoothed() == 100ms);
  CHECK(trip.timeout(500ms) == 300ms);
}

TEST_CASE("later samples have a weight of 1/8 in the mean and 1/4 in the deviation (RFC 6298 2.3)",
          "[swim]") {
  round_trip trip;
  trip.sample(100ms);
  trip.sample(180ms);  // deviation 50 + (80 - 50) / 4 = 57.5, smoothed 100 + 80 / 8 = 110
  CHECK(trip.smoothed() == 110ms);
  CHECK(trip.timeout(500ms) == 340ms);
  trip.sample(30ms);  // deviation 57.5 + (80 - 57.5) / 4 = 63.125, smoothed 110 - 80 / 8 = 100
  CHECK(trip.smoothed() == 100ms);
  CHECK(trip.timeout(500ms) == 352'500us);
}

TEST_CASE("the probe timeout stays between 10 % and 100 % of the configured value", "[swim]") {
  round_trip trip;
  for (int i = 0; i < 100; ++i)
    trip.sample(10us);
  CHECK(trip.timeout(500ms) == 50'010us);
  for (int i = 0; i < 100; ++i)
    trip.sample(2s);
  CHECK(trip.timeout(500ms) == 500ms);
}

TEST_CASE(
    "with constant round trips, the timeout is the round trip plus a tenth of the configured one",
    "[swim]") {
  round_trip trip;
  for (int i = 0; i < 200; ++i)
    trip.sample(80ms);
  CHECK(trip.smoothed() == 80ms);
  CHECK(trip.timeout(500ms) == 130ms);
}
