// When health reports take effect, with each time checked from both sides.
#include "cluster/lifecycle/health.hpp"

#include "support/assertions/catch.hpp"

using namespace std::chrono_literals;
using lifering::base::time_point;
using lifering::cluster_detail::health_rule;

namespace {

constexpr time_point start{1h};

health_rule make_health_rule() {
  lifering::health_options options;
  options.bad_for = 3s;
  options.good_for = 10s;
  health_rule rule(options);
  rule.set_spare(true, start);
  return rule;
}

bool drains_at(health_rule& rule, time_point now) {
  rule.advance(now);
  return rule.drains();
}

}  // namespace

TEST_CASE("an application that has never reported its health counts as healthy", "[health]") {
  auto rule = make_health_rule();
  CHECK_FALSE(rule.drains());
  CHECK(rule.next_deadline() == lifering::base::never);
  CHECK_FALSE(rule.advance(start + 24h));
  rule.report(true, start);
  CHECK(rule.next_deadline() == lifering::base::never);
}

TEST_CASE(
    "bad health reports are a fault after half of bad_for, and drain the member after all of it",
    "[health]") {
  auto rule = make_health_rule();
  rule.report(false, start);
  rule.report(false, start + 1s);
  CHECK(rule.next_deadline() == start + 1500ms);
  CHECK_FALSE(rule.advance(start + 1499ms));
  CHECK(rule.advance(start + 1500ms));
  CHECK(rule.is_unhealthy());
  CHECK(rule.next_deadline() == start + 3s);
  CHECK_FALSE(drains_at(rule, start + 3s - 1ms));
  CHECK(drains_at(rule, start + 3s));
  CHECK(rule.next_deadline() == lifering::base::never);
}

TEST_CASE(
    "a good health report resets the bad_for timer, and a bad report resets the good_for timer",
    "[health]") {
  auto rule = make_health_rule();
  rule.report(false, start);
  rule.report(true, start + 2s);
  CHECK(rule.next_deadline() == lifering::base::never);
  rule.report(false, start + 2500ms);
  CHECK_FALSE(drains_at(rule, start + 5499ms));
  CHECK(drains_at(rule, start + 5500ms));

  rule.report(true, start + 6s);
  rule.report(false, start + 15s);
  CHECK(rule.next_deadline() == lifering::base::never);
  rule.report(true, start + 16s);
  CHECK_FALSE(rule.advance(start + 26s - 1ms));
  CHECK(rule.drains());
  CHECK(rule.advance(start + 26s));
  CHECK_FALSE(rule.drains());
}

TEST_CASE("if bad_for and good_for are 0, each health report takes effect immediately",
          "[health]") {
  lifering::health_options options;
  options.bad_for = 0ms;
  options.good_for = 0ms;
  health_rule rule(options);
  rule.set_spare(true, start);
  rule.report(false, start);
  CHECK(rule.advance(start));
  CHECK(rule.drains());
  rule.report(true, start);
  CHECK(rule.advance(start));
  CHECK_FALSE(rule.drains());
}

TEST_CASE("a member that is needed returns immediately, and waits bad_for to drain again",
          "[health]") {
  auto rule = make_health_rule();
  rule.report(false, start);
  CHECK(drains_at(rule, start + 3s));
  rule.set_spare(false, start + 4s);
  CHECK_FALSE(drains_at(rule, start + 4s));
  CHECK(rule.is_unhealthy());
  CHECK(rule.next_deadline() == lifering::base::never);
  rule.set_spare(true, start + 5s);
  CHECK_FALSE(drains_at(rule, start + 8s - 1ms));
  CHECK(drains_at(rule, start + 8s));
}

TEST_CASE("a member that recovers while it is joining doesn't wait for good_for", "[health]") {
  auto rule = make_health_rule();
  rule.report(false, start, true);
  CHECK(drains_at(rule, start + 3s));
  rule.report(true, start + 4s, true);
  CHECK_FALSE(drains_at(rule, start + 4s));
}
