// How far a member trusts itself to serve what it takes from its peers.
//
// A member that fails every request at once, or that no request reaches, counts little load. It
// looks cool, and so it would attract more and more tenants. What gives it away is that the load
// which it was offered doesn't arrive. It then takes nothing for a time that doubles with each
// failure, and afterwards begins with small segments, much as TCP does after a timeout.
#pragma once

#include <algorithm>

namespace lifering::balancer_detail {

/// All loads are fractions of the member's fair load.
class trust {
 public:
  /// Takes the offered load that has arrived in this round, and the load that was given up on.
  void end_round(double arrived, double missing) {
    recently_arrived_ = recently_arrived_ / 2 + arrived;
    if (missing > recently_arrived_ && (missing >= least_missed || allowance_ < 1)) {
      // Offers of several rounds may be pending, so one failure can show more than once.
      if (barred_rounds_ == 0) last_bar_ = std::clamp(2 * last_bar_, bar_min, bar_max);
      barred_rounds_ = last_bar_;
      allowance_ = 0;
    } else if (barred_rounds_ > 0) {
      --barred_rounds_;
    } else {
      allowance_ = std::min(allowance_ + allowance_per_round + 4 * arrived, 1.0);
      // Time alone restores the allowance, but only load that arrives shows that we work.
      if (allowance_ == 1 && arrived > 0) last_bar_ = 0;
    }
  }

  /// For how many more rounds the member takes nothing.
  unsigned barred_rounds() const { return barred_rounds_; }

  /// Whether load has failed to arrive, and the member has not yet regained its full trust.
  bool is_impaired() const { return allowance_ < 1; }

  /// Whether the member may be waiting for so much load at once.
  bool allows(double awaited) const { return allowance_ == 1 || awaited <= allowance_; }

 private:
  static constexpr double least_missed = 0.02;  ///< Less may be missing by chance.
  static constexpr double allowance_per_round = 0.02;
  static constexpr unsigned bar_min = 6;
  static constexpr unsigned bar_max = 192;

  double recently_arrived_ = 0;
  double allowance_ = 1;  ///< 1 stands for no limit.
  unsigned barred_rounds_ = 0;
  unsigned last_bar_ = 0;
};

}  // namespace lifering::balancer_detail
