// Local health (Lifeguard, section IV) estimates how likely it is that we ourselves are slow or
// badly connected. In plain SWIM such a member accuses healthy ones, because it misses their acks.
#pragma once

#include "base/time.hpp"

namespace lifering::swim {

/// A score from 0 (healthy) to `max`. It rises when indirect probers fail to respond to us or when
/// we are accused, and falls with each successful probe. A higher score makes us probe less often
/// and wait longer.
class local_health {
 public:
  explicit local_health(unsigned max) noexcept : max_(max) {}

  unsigned score() const noexcept { return score_; }

  void worsen(unsigned steps) noexcept { score_ = steps >= max_ - score_ ? max_ : score_ + steps; }
  void improve() noexcept {
    if (score_ > 0) --score_;
  }

  /// Lifeguard's rule for intervals and timeouts: the value is multiplied by (score + 1).
  base::duration scale(base::duration value) const noexcept { return value * (score_ + 1); }

 private:
  unsigned max_;  ///< The highest (worst) value of `score_`.
  unsigned score_ = 0;
};

}  // namespace lifering::swim
