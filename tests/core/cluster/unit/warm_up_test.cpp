#include "cluster/lifecycle/warm_up.hpp"

#include <chrono>

#include "support/assertions/catch.hpp"

TEST_CASE("warm-up increases the weight in ten equal steps, and restarts after a drain",
          "[cluster]") {
  using namespace std::chrono_literals;
  lifering::cluster_detail::warm_up_rule rule(90s);
  const lifering::base::time_point start(1h);
  const auto weight_at = [&](lifering::base::duration elapsed) {
    rule.advance(true, start + elapsed);
    return rule.scaled(2).thousandths();
  };
  CHECK(weight_at(0s) == 200);
  CHECK(rule.next_deadline() == start + 10s);
  CHECK(rule.scaled(0).owns_nothing());
  CHECK(rule.scaled(*lifering::weight::from_thousandths(10)).thousandths() == 10);
  CHECK(weight_at(9999ms) == 200);
  CHECK(weight_at(10s) == 400);
  CHECK(weight_at(89999ms) == 1800);
  CHECK(weight_at(90s) == 2000);
  CHECK(rule.next_deadline() == lifering::base::never);
  rule.advance(false, start + 100s);
  CHECK(weight_at(200s) == 200);
}
