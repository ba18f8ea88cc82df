#include "balancer/move_cost_estimator.hpp"

#include <utility>

namespace lifering::balancer_detail {
namespace {

/// We lower the estimate after this many overloaded rounds in which no member has measured it anew.
constexpr unsigned rounds_until_cost_is_stale = 96;

}  // namespace

void move_cost_estimator::note_arrival(double expected, double measured, double fair_load) {
  // An excess below 3 % of our fair load may be chance, so it counts as none.
  // Evidence: the benchmark's fault case rollout, with 40 members.
  const bool is_significant = measured - expected > 0.03 * fair_load;
  add_measurement(is_significant ? measured / expected : 1);
}

// A higher measurement is adopted immediately, and a lower one is averaged with the old estimate. A
// result below 2.5 becomes 1 (no rise), since chance or a slower machine could explain it.
void move_cost_estimator::add_measurement(double factor) {
  factor = std::max(factor, (factor + latest_.factor) / 2);
  latest_ = {latest_.generation + 1, factor < 2.5 ? 1 : std::min(factor, move_cost::max_factor)};
}

void move_cost_estimator::decay_if_stale(bool is_overloaded) {
  if (std::exchange(seen_generation_, latest_.generation) != latest_.generation) stale_rounds_ = 0;
  if (!is_overloaded || is_free()) return;
  if (++stale_rounds_ >= rounds_until_cost_is_stale) add_measurement(1);
}

}  // namespace lifering::balancer_detail
