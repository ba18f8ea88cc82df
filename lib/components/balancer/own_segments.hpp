// The segments that this member serves: how much load they bring, and which of them it claims. It
// also checks that a segment which it has taken over brings the load that the peer has stated.
// machine.hpp defines the terms.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <lifering/balancer.hpp>
#include <lifering/ring.hpp>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "balancer/cluster_load.hpp"
#include "balancer/messages.hpp"

namespace lifering::balancer_detail {

/// We move a segment to a peer only if its load is at least this fraction of a typical member's
/// load. Each moved segment must be listed (claimed) in its new member's record, where space is
/// limited.
inline constexpr double least_claimed_fraction = 0.005;
/// A very busy segment is shared among more and more members, until each member's part of its load
/// is below this fraction of a typical member's load.
inline constexpr double largest_share_fraction = 0.33;

/// The cost per second that this member has counted for a segment in one round.
struct segment_load {
  std::uint32_t segment;
  double load;
};

/// A moving average of a load. It forgets the earlier samples when the load changes abruptly.
struct moving_average {
  double value = 0;
  /// How many samples `value` averages. It is reset to 0 when the load changes abruptly.
  unsigned samples = 0;
  /// Adds a sample. A change counts as abrupt only if it is greater than `least_jump`.
  void add(double sample, double least_jump);
};

/// The state of a segment that we have accepted from a peer, while we wait for its measured load
/// to match the load that the peer's offer has stated.
struct pending_arrival {
  /// For how many more rounds we wait for the ring to show that we serve the segment. It is 0
  /// once the ring does.
  unsigned claim_wait_rounds = 2;
  /// The number of rounds in which we measured far less load than the peer had stated.
  unsigned low_rounds = 0;
  /// The number of rounds in which we measured far more load than the peer had stated.
  unsigned costly_rounds = 0;
};

/// A segment that we serve and whose load we measure individually, because that load is
/// significant or because the balancer has moved the segment to us.
struct tracked_segment {
  /// The load of the whole segment, summed over all members that serve it. For a segment that we
  /// have just taken over (`arrival` is set), it is the load that the previous member has stated.
  moving_average load;
  /// How many members serve the segment.
  std::size_t fan_out = 1;
  /// The highest `fan_out` since we began to track the segment.
  std::size_t greatest_fan_out = 1;
  /// Whether our member record claims this segment.
  bool is_claimed = false;
  /// Whether one of its keys is assigned to us manually, so that the segment must not move.
  bool is_pinned = false;
  /// Whether the load in the last round was far above the average, or has changed abruptly.
  bool is_load_rising = false;
  /// Set from when we take the segment over until we have measured the load that we expected.
  std::optional<pending_arrival> arrival{};
  /// Consecutive rounds in which the segment had very little load; see is_cold().
  unsigned cold_rounds = 0;
  /// Consecutive rounds in which the segment put too much load on us, and could not be shared
  /// with more members.
  unsigned hot_rounds = 0;
  /// Our part of the segment's load.
  double share() const { return load.value / static_cast<double>(fan_out); }
};

/// What became, in one round, of the segments that we have recently taken over.
struct arrival_report {
  double arrived = 0;   ///< The stated load of the segments whose requests have begun to come.
  double measured = 0;  ///< The load that we have measured for them.
  double missing = 0;   ///< The stated load of the segments that we have stopped waiting for.
  bool has_cold_cache = false;  ///< A segment has far more load than was stated.
};

class own_segments {
 public:
  own_segments(std::string name, const balancer_options& options, const cluster_load& cluster);

  // Measuring.

  /// Updates the averages with the loads of the round that has just ended, and withdraws the claims
  /// that are no longer needed, unless `is_paused`. Returns nothing while we lack the measurements
  /// by which to judge new segments.
  std::optional<arrival_report> end_round(const ring_table& ring,
                                          std::span<const segment_load> loads, bool is_paused);
  /// Counts one more round for each segment that overloads us and can't be shared any further.
  /// Returns for how many consecutive rounds that has been true of any one segment.
  unsigned count_hot_rounds();
  /// Halves the time for which we wait for a new segment's cache to warm.
  void shorten_cache_wait();

  // Gaining and losing segments. Our load is adjusted immediately, without a new measurement.

  void accept(const offer_message& offer);
  void claim(std::uint32_t segment) { tracked_.at(segment).is_claimed = true; }
  /// One more member now shares the segment.
  void add_sharer(std::uint32_t segment);
  /// The peer `target` has accepted our part of the segment.
  void hand_off(std::uint32_t segment, const std::string& target);
  void give_up(std::uint32_t segment);
  /// Claims our large segments, and gives up all that are then neither claimed nor pinned. Returns
  /// their load.
  double give_up_small_segments();
  /// Stops claiming the segments that we have handed off, if the ring shows that their targets
  /// serve them.
  void ring_changed(const ring_table& ring);
  bool awaits_ring() const { return !handed_off_.empty(); }

  // The segments.

  /// The segments whose load we measure individually, by segment number.
  const std::map<std::uint32_t, tracked_segment>& tracked() const { return tracked_; }
  /// Whether we track the segment, or are handing it off.
  bool contains(std::uint32_t segment) const {
    return tracked_.contains(segment) || handed_off_.contains(segment);
  }
  /// The segments to list in our member record, in ascending order.
  std::vector<std::uint32_t> claims() const;
  /// Whether this segment alone brings us at least a tenth of our fair load.
  bool is_large(const tracked_segment& tracked) const {
    return tracked.share() >= cluster_.fair_load() / 10;
  }

  // Our load.

  /// Whether we have measured a whole round since we began to serve.
  bool has_measured() const { return rounds_ >= 2; }
  double average_load() const { return average_load_; }
  /// The total load of the last round, including requests for segments that are not ours.
  double counted_load() const { return counted_load_; }
  /// A low estimate of our load, by which we decide whether we are overloaded. It is the smaller of
  /// the moving average and the last round's load.
  double low_load() const { return std::min(average_load_, latest_load_); }
  /// A high estimate of our load, by which we decide whether we have room for another segment. It
  /// is the greater of the moving average and the last round's load, plus the extra load that we
  /// expect from cold caches.
  double high_load(double move_cost_factor) const;
  /// The load that we get from large segments only.
  double large_load() const;
  /// The load of the segments that we have accepted from peers, but whose requests have yet to
  /// come.
  double awaited_load() const;
  /// Our load without awaited_load(), as a fraction of our fair load.
  double proven_relative_load() const {
    return (low_load() - awaited_load()) / cluster_.fair_load();
  }

 private:
  std::optional<arrival_report> measure(const ring_table& ring, std::span<const segment_load> loads,
                                        bool is_paused);
  arrival_report check_arrivals(const ring_table& ring,
                                const std::map<std::uint32_t, double>& counted);
  bool is_cold(const tracked_segment& tracked) const;
  bool should_withdraw(const tracked_segment& tracked, std::size_t rank) const;
  void add_load(double change);

  std::string name_;  ///< This member's name.
  balancer_options options_;
  const cluster_load& cluster_;
  /// The number of balancing rounds since we began to serve requests, or since traffic returned
  /// after an idle time.
  unsigned rounds_ = 0;
  std::map<std::uint32_t, tracked_segment> tracked_;
  /// The segments that we have handed off to a peer, with that peer's name. We keep them listed in
  /// our member record until the ring shows that the peer serves them.
  std::map<std::uint32_t, std::string> handed_off_;
  moving_average untracked_load_;  ///< The load of all segments that are too small for `tracked_`.
  double counted_load_ = 0;
  double average_load_ = 0;
  double latest_load_ = 0;      ///< Our load in the last round alone, without averaging.
  double cold_cache_load_ = 0;  ///< The extra load of new segments while their caches are cold.
  unsigned cache_wait_rounds_;  ///< For how many rounds we wait for a new segment's cache to warm.
};

}  // namespace lifering::balancer_detail
