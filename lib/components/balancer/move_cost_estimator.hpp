// Estimates the *move cost*: the factor by which cold caches raise a segment's load just after it
// has moved. The members that take over segments measure it, and every reply spreads the newest
// measurement. Until there is one, an overloaded member moves small segments as a test.
#pragma once

#include <algorithm>
#include <cstdint>

#include "balancer/messages.hpp"

namespace lifering::balancer_detail {

class move_cost_estimator {
 public:
  /// The newest measurement in the cluster, as far as we know.
  const move_cost& latest() const { return latest_; }
  /// Whether, according to that measurement, a move causes no extra load.
  bool is_free() const { return latest_.factor == 1; }
  /// Whether we are still making test moves.
  bool is_testing() const { return latest_.generation == 0 && test_rounds_ <= max_test_rounds; }
  /// How many times its normal load we expect a segment to have just after a move.
  double assumed_factor() const { return is_testing() ? unknown_factor : latest_.factor; }

  void learn(const move_cost& reported) { latest_ = std::max(latest_, reported); }
  /// Call this for each round in which we have planned offers.
  void note_offers() { test_rounds_ += is_testing() ? 1U : 0U; }
  /// Segments with the stated load `expected` have moved to us, and brought the load `measured`.
  void note_arrival(double expected, double measured, double fair_load);
  /// Call this once per round. It lowers the estimate if that is old and we have long been
  /// overloaded. The estimate may be too high, because a segment had a burst of requests just after
  /// its move. A high estimate can prevent all moves, and without moves it is never measured again.
  void decay_if_stale(bool is_overloaded);

 private:
  /// The factor that we assume during the test moves.
  static constexpr double unknown_factor = 10;
  /// If no member has a measurement after this many rounds of test moves, we assume that moves
  /// cause no extra load.
  static constexpr unsigned max_test_rounds = 4;

  void add_measurement(double factor);

  move_cost latest_;
  unsigned test_rounds_ = 0;
  /// The value of `latest_.generation` in the last round, to detect a new measurement.
  std::uint64_t seen_generation_ = 0;
  unsigned stale_rounds_ = 0;  ///< For how many rounds we have been overloaded since it changed.
};

}  // namespace lifering::balancer_detail
