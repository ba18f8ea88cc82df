// Keeps a broken member from taking over the segments of its peers.
//
// A member that fails every request immediately, or that no request reaches, measures little load.
// It looks idle, so its peers would move more and more segments to it. The member can notice this,
// because the segments that it takes over don't bring the load that the peers have stated. It then
// rejects all segments for a time that doubles with each failure, and afterwards begins with small
// ones, much as TCP does after a timeout.
#pragma once

#include <algorithm>

namespace lifering::balancer_detail {

/// Limits how much load a member takes over from peers, after the requests for segments that it
/// took earlier never reached it. All loads in this class are fractions of the load that the member
/// would have in a perfectly balanced cluster.
class offer_backoff {
 public:
  /// Call this once per round with two sums of the load that the member has accepted from peers.
  /// `arrived` is the part whose requests began to come in this round. `missing` is the part whose
  /// requests never came, and for which the member has now stopped waiting.
  void end_round(double arrived, double missing) {
    recently_arrived_ = recently_arrived_ / 2 + arrived;
    if (missing > recently_arrived_ && (missing >= least_significant_load || is_limited())) {
      // Double the length of the backoff, unless we are backing off already. One fault can be
      // reported in several rounds, once for each segment that times out, and must count only once.
      if (rejecting_rounds_ == 0)
        last_length_ = std::clamp(2 * last_length_, min_rounds, max_rounds);
      rejecting_rounds_ = last_length_;
      allowed_load_ = 0;
    } else if (rejecting_rounds_ > 0) {
      --rejecting_rounds_;
    } else {
      allowed_load_ = std::min(allowed_load_ + allowed_growth_per_round + 4 * arrived, 1.0);
      // Reset the length of the backoff only when requests for an accepted segment have arrived,
      // which proves that the member works. The limit above also rises through time alone.
      if (!is_limited() && arrived > 0) last_length_ = 0;
    }
  }

  /// For how many more rounds the member rejects all offers from its peers.
  unsigned rejecting_rounds() const { return rejecting_rounds_; }

  /// Whether the member still takes over less load than usual, because requests for segments that
  /// it took earlier never reached it.
  bool is_limited() const { return allowed_load_ < 1; }

  /// Whether the member may have this much load outstanding. `awaited` is the total load of the
  /// segments that it has taken over from peers and whose requests have not begun to come yet.
  bool allows(double awaited) const { return !is_limited() || awaited <= allowed_load_; }

 private:
  /// If less than this much expected load fails to arrive, that may be chance. It then starts a
  /// backoff only while the member is still limited by an earlier one.
  static constexpr double least_significant_load = 0.02;
  /// How much `allowed_load_` grows in each round after a backoff, even if no load arrives.
  static constexpr double allowed_growth_per_round = 0.02;
  /// The shortest and the longest backoff, in rounds.
  static constexpr unsigned min_rounds = 6;
  static constexpr unsigned max_rounds = 192;

  /// The load of the accepted segments whose requests have recently begun to come. It is halved in
  /// every round, so that older arrivals count less.
  double recently_arrived_ = 0;
  /// The limit on the load of accepted segments whose requests have yet to come; 1 means no limit.
  double allowed_load_ = 1;
  unsigned rejecting_rounds_ = 0;
  unsigned last_length_ = 0;  ///< The length of the latest backoff in rounds, or 0 after recovery.
};

}  // namespace lifering::balancer_detail
