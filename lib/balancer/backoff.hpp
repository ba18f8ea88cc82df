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
  /// Call this once per round with two sums of the load that the member has accepted from peers.
  /// `arrived` is the part whose requests began to come in this round. `missing` is the part whose
  /// requests never came, and for which the member has now stopped waiting.
  void end_round(double arrived, double missing) {
    recently_arrived_ = recently_arrived_ / 2 + arrived;
    if (missing > recently_arrived_ && (missing >= least_significant_load || is_limited())) {
      // Segments accepted in different rounds time out in different rounds, so one fault can be
      // reported several times. The length of the backoff doubles only at the first report.
      if (refusing_rounds_ == 0)
        last_length_ = std::clamp(2 * last_length_, rounds_min, rounds_max);
      refusing_rounds_ = last_length_;
      allowed_load_ = 0;
    } else if (refusing_rounds_ > 0) {
      --refusing_rounds_;
    } else {
      allowed_load_ = std::min(allowed_load_ + allowed_growth_per_round + 4 * arrived, 1.0);
      // The limit on accepted load is lifted as time passes, even if no requests come. But the
      // length of the backoff is reset only when accepted load arrives, which proves that the
      // member works.
      if (!is_limited() && arrived > 0) last_length_ = 0;
    }
  }

  /// For how many more rounds the member refuses all offers.
  unsigned refusing_rounds() const { return refusing_rounds_; }

  /// Whether the member still accepts less than usual, because load has failed to arrive.
  bool is_limited() const { return allowed_load_ < 1; }

  /// Whether the backoff permits `awaited` as the total load that the member has accepted from
  /// peers and whose requests have not begun to come yet.
  bool allows(double awaited) const { return !is_limited() || awaited <= allowed_load_; }

 private:
  /// If less accepted load than this fails to arrive, that may be chance, so it starts no backoff.
  static constexpr double least_significant_load = 0.02;
  /// How much `allowed_load_` grows in each round after a backoff, even if no load arrives.
  static constexpr double allowed_growth_per_round = 0.02;
  /// The shortest and the longest backoff, in rounds.
  static constexpr unsigned rounds_min = 6;
  static constexpr unsigned rounds_max = 192;

  double recently_arrived_ = 0;  ///< A sum of the arrived loads that halves in every round.
  /// The most load that may be accepted and still on its way to this member; 1 means no limit.
  double allowed_load_ = 1;
  unsigned refusing_rounds_ = 0;
  unsigned last_length_ = 0;  ///< The length of the latest backoff in rounds, or 0 after recovery.
};

}  // namespace lifering::balancer_detail
