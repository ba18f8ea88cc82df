// The slow start of `options::warm_up`: a new member's weight, and so its load, increases
// gradually.
#pragma once

#include <algorithm>
#include <cstdint>
#include <lifering/ring/weight.hpp>

#include "base/time.hpp"

namespace lifering::cluster_detail {

/// Increases a member's weight in equal steps. The weight starts at a tenth when the member begins
/// to serve, and reaches its full value after the time `length`.
class warm_up_rule {
 public:
  explicit warm_up_rule(base::duration length) noexcept : step_time_(length / (steps - 1)) {}

  /// Computes the step that the warm-up has reached at `now`. If the member stops serving, its
  /// warm-up starts over when it serves again.
  void advance(bool is_serving, base::time_point now) noexcept {
    began_ = is_serving ? std::min(began_, now) : base::never;
    step_ = steps;
    if (is_serving && step_time_.count() > 0)
      step_ = std::min<std::int64_t>(1 + (now - began_) / step_time_, steps);
  }

  /// When the weight increases next, or never if the member is not warming up.
  base::time_point next_deadline() const noexcept {
    return step_ == steps ? base::never : began_ + step_ * step_time_;
  }

  /// The weight that applies at the current step. A weight above 0 stays above 0.
  weight scaled(weight full) const noexcept {
    const auto reduced = static_cast<std::uint32_t>(full.thousandths() * step_ / steps);
    return full.owns_nothing()
               ? full
               : *weight::from_thousandths(std::max(reduced, weight::min_thousandths));
  }

 private:
  /// In how many steps the weight reaches its full value.
  static constexpr std::int64_t steps = 10;

  const base::duration step_time_;  ///< The time between two increases of the weight.
  /// When the member began to serve, or `never` while it isn't serving.
  base::time_point began_ = base::never;
  std::int64_t step_ = steps;  ///< The member now has `step_ / steps` of its full weight.
};

}  // namespace lifering::cluster_detail
