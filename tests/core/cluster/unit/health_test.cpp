// When health reports take effect, with each time checked from both sides.
#include "cluster/lifecycle/health.hpp"

#include "support/catch.hpp"

using namespace std::chrono_literals;
using lifering::base::time_point;
using lifering::cluster_detail::health_rule;

namespace {

constexpr time_point start{1h};

health_rule make_health_rule() {
  lifering::health_options options;
  options.bad_for = 3s;
  options.good_for = 10s;
  return health_rule(options);
}

}  // namespace

TEST_CASE("an application that has never reported its health counts as healthy", "[health]") {
  auto rule = make_health_rule();
  CHECK_FALSE(rule.unhealthy());
  CHECK(rule.next_deadline() == lifering::base::never);
  CHECK_FALSE(rule.advance(start + 24h));
  rule.report(true, start);
  CHECK(rule.next_deadline() == lifering::base::never);
}

TEST_CASE(
    "repeated bad health reports make a member unhealthy once bad_for has elapsed since the first",
    "[health]") {
  auto rule = make_health_rule();
  rule.report(false, start);
  rule.report(false, start + 1s);
  rule.report(false, start + 2s);
  CHECK(rule.next_deadline() == start + 3s);
  CHECK_FALSE(rule.advance(start + 3s - 1ms));
  CHECK_FALSE(rule.unhealthy());
  CHECK(rule.advance(start + 3s));
  CHECK(rule.unhealthy());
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
  CHECK_FALSE(rule.advance(start + 5499ms));
  CHECK(rule.advance(start + 5500ms));

  rule.report(true, start + 6s);
  rule.report(false, start + 15s);
  CHECK(rule.next_deadline() == lifering::base::never);
  rule.report(true, start + 16s);
  CHECK_FALSE(rule.advance(start + 26s - 1ms));
  CHECK(rule.unhealthy());
  CHECK(rule.advance(start + 26s));
  CHECK_FALSE(rule.unhealthy());
}

TEST_CASE("if bad_for and good_for are 0, each health report takes effect immediately",
          "[health]") {
  lifering::health_options options;
  options.bad_for = 0ms;
  options.good_for = 0ms;
  health_rule rule(options);
  rule.report(false, start);
  CHECK(rule.advance(start));
  CHECK(rule.unhealthy());
  rule.report(true, start);
  CHECK(rule.advance(start));
  CHECK_FALSE(rule.unhealthy());
}
