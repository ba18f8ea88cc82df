// Keeps a broken member from accepting the tenants of its peers.
//
// A member that fails every request at once, or that no request reaches, counts little load. It
// looks idle, and so it would attract more and more tenants. It can notice this, because the load
// that it was offered doesn't arrive. It then refuses all offers for a time that doubles with each
// failure, and afterwards begins with small segments, much as TCP does after a timeout.
#pragma once

#include <algorithm>

namespace lifering::balancer_detail {

/// Limits the load that a member accepts after accepted load has failed to arrive. All loads in
/// this class are fractions of the member's fair load.
class offer_backoff {
 public:
  /// `arrived` is the accepted load that the member has first counted in this round. `missing` is
  /// the accepted load for which it has stopped waiting.
  void end_round(double arrived, double missing) {
    recently_arrived_ = recently_arrived_ / 2 + arrived;
    if (missing > recently_arrived_ && (missing >= least_significant_load || is_limited())) {
      // Offers of several rounds may be pending, so one failure can show in several rounds. The
      // length of the backoff doubles only in the first of them.
      if (refusing_rounds_ == 0)
        last_length_ = std::clamp(2 * last_length_, rounds_min, rounds_max);
      refusing_rounds_ = last_length_;
      allowed_load_ = 0;
    } else if (refusing_rounds_ > 0) {
      --refusing_rounds_;
    } else {
      allowed_load_ = std::min(allowed_load_ + allowed_growth_per_round + 4 * arrived, 1.0);
      // The limit also ends with time alone, but only arriving load proves that the member works.
      if (!is_limited() && arrived > 0) last_length_ = 0;
    }
  }

  /// For how many more rounds the member refuses all offers.
  unsigned refusing_rounds() const { return refusing_rounds_; }

  /// Whether the member still accepts less than usual, because load has failed to arrive.
  bool is_limited() const { return allowed_load_ < 1; }

  /// Whether the member may have this much load accepted and not yet arrived.
  bool allows(double awaited) const { return !is_limited() || awaited <= allowed_load_; }

 private:
  /// A smaller load than this may be missing by chance, and starts no backoff.
  static constexpr double least_significant_load = 0.02;
  static constexpr double allowed_growth_per_round = 0.02;
  static constexpr unsigned rounds_min = 6;
  static constexpr unsigned rounds_max = 192;

  double recently_arrived_ = 0;  ///< A sum of the arrived loads that halves in every round.
  double allowed_load_ = 1;      ///< The most load that may be awaited; 1 means no limit.
  unsigned refusing_rounds_ = 0;
  unsigned last_length_ = 0;  ///< The length of the latest backoff in rounds, or 0 after recovery.
};

}  // namespace lifering::balancer_detail
