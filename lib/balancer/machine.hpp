// The state machine of one member's balancer. It has no clock, thread or socket. lib/protocols.md
// gives an overview of its rules.
//
// The I/O driver calls begin_round() at regular intervals. As long as it gets a question back, it
// sends that question and passes the replies to resume(). It passes the questions of peers to
// answer(), and each new ring to ring_changed(). After every call it publishes claims(), if they
// have changed.
//
// Terms:
//   - A *load* is a cost per second.
//   - A member's *capacity* is its weight divided by the mean weight. Its *normalized load* is its
//     load divided by its capacity, which makes members of different weights comparable.
//   - The *usual load* is the normalized load of a typical member. A member's *fair load* is the
//     usual load times its capacity.
//   - The *assignees* of a segment are the members that serve it, and their number is its
//     *fan-out*. Each of them gets an equal *share* of the segment's load.
//   - The *source* of an offer asks its *target* to become an assignee.
//   - A member *evacuates* by serving only its claims and pins. The ring then gives all its other
//     segments to its peers.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <lifering/balancer.hpp>
#include <lifering/cluster/message.hpp>
#include <lifering/ring.hpp>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "balancer/backoff.hpp"
#include "balancer/messages.hpp"
#include "base/rng.hpp"

namespace lifering::balancer_detail {

/// The topic of all questions between balancers. A new message format would need a new topic.
inline constexpr std::string_view topic = "lifering.balancer";
/// The topic on which lib/control sends the operator's "status", "pause" or "resume". The answer is
/// a phrase for the operator, which is empty if the balancer is working normally.
inline constexpr std::string_view operator_topic = "lifering.balancer.operator";

/// For how long a question waits for its answers. The time allows for one retry on a slow network.
constexpr std::chrono::milliseconds question_timeout(std::chrono::milliseconds probe_timeout) {
  return std::max(std::chrono::milliseconds{500}, probe_timeout * 5 / 2);
}

/// The cost per second that this member has counted for a segment in one round.
struct segment_load {
  std::uint32_t segment;
  double load;
};

/// The claims that the balancer wants its member to publish; see ring_claims.
struct wanted_claims {
  std::vector<std::uint32_t> segments;
  /// Whether the member serves only its claimed and pinned segments, and leaves the rest to peers.
  bool claims_only = false;

  friend bool operator==(const wanted_claims&, const wanted_claims&) = default;
};

class machine {
 public:
  machine(std::string name, const balancer_options& options, base::rng random);

  /// Returns a question to a few of these peers, from whose replies a member that has just started
  /// learns whether the operator has paused the cluster. `peers` must not be empty.
  question ask_for_pause_command(std::vector<std::string> peers);
  /// Adopts the newest pause command in the replies. Returns whether any balancer has answered.
  bool learn_pause_command(const query_result& replies);

  /// Takes the loads of the round that has just ended. Returns the question that asks some peers
  /// for their loads, if there are any peers.
  std::optional<question> begin_round(const ring_table& ring, std::span<const segment_load> loads);

  /// Takes the replies to the last question, and returns the next offer, if there is one.
  std::optional<question> resume(const ring_table& ring, const query_result& replies);

  /// Answers a peer's question. Returns nothing if the question is malformed.
  std::optional<std::string> answer(const ring_table& ring, std::string_view from,
                                    std::string_view payload);

  /// Drops our claim on each segment that we have handed over, if this ring shows its new assignee.
  void ring_changed(const ring_table& ring);
  /// Whether we are waiting for the ring to show that a peer has taken over one of our segments.
  bool awaits_ring() const { return !handed_over_.empty(); }

  /// Starts anew on another ring, whose segments hold other keys. A pause stays in effect.
  void change_ring(std::uint32_t max_fan_out);

  /// Pauses or resumes only this member.
  void set_paused(bool is_paused) { is_paused_locally_ = is_paused; }
  /// Pauses or resumes the whole cluster for the operator. Our replies spread the command.
  void set_cluster_paused(bool is_paused) { pause_ = {pause_.generation + 1, is_paused}; }
  void set_warming_up(bool is_warming_up) { is_warming_up_ = is_warming_up; }

  wanted_claims claims() const;
  bool is_paused() const { return is_paused_locally_ || pause_.is_paused; }
  bool is_cluster_paused() const { return pause_.is_paused; }
  const offer_backoff& backoff() const { return backoff_; }
  double load() const { return has_measured() ? average_load_ : counted_load_; }
  double move_cost_factor() const { return move_cost_.factor; }
  double usual_load() const { return usual_load_; }
  /// Our load divided by our fair load. It is 0 while we are joining, draining or dedicated.
  double relative_load() const { return usual_load_ > 0 ? average_load_ / fair_load() : 0; }
  std::size_t tracked_segments() const { return tracked_.size(); }
  std::uint64_t accepted_offers() const { return accepted_offers_; }

  /// The load that each peer in the ring has last reported.
  const std::map<std::string, double>& peer_loads() const { return peer_loads_; }

 private:
  /// A moving average of a load. It forgets the earlier samples when the load changes abruptly.
  struct moving_average {
    double value = 0;
    /// How many samples `value` averages. It is reset to 0 when the load changes abruptly.
    unsigned samples = 0;
    void add(double sample, double least_jump);
  };

  /// The state of a segment that we have accepted from a peer, while we wait for its measured load
  /// to match the load that the peer's offer has stated.
  struct pending_arrival {
    /// For how many more rounds we wait for our ring to show the new claim; 0 once it has.
    unsigned claim_wait_rounds = 2;
    /// Whole rounds in which the measured load was far below the load stated in the offer.
    unsigned low_rounds = 0;
    /// Whole rounds in which the measured load was far above the load stated in the offer.
    unsigned costly_rounds = 0;
  };

  /// A segment that we serve, and that we claim or that has enough load to be measured by itself.
  struct tracked_segment {
    /// The load of the whole segment, summed over all members that serve it. While `arrival` is
    /// set, this is not measured, but is the load that the peer's offer has stated.
    moving_average load;
    /// How many members serve the segment.
    std::size_t fan_out = 1;
    /// The highest `fan_out` since we began to track the segment.
    std::size_t greatest_fan_out = 1;
    bool is_claimed = false;
    bool is_pinned = false;
    /// Whether the last round's load was far above the average, or has made the average start anew.
    bool is_load_rising = false;
    std::optional<pending_arrival> arrival{};
    unsigned cold_rounds = 0;  ///< Consecutive rounds in which is_cold() was true.
    /// Consecutive rounds in which our share of it was too heavy, and it could not be spread
    /// further.
    unsigned hot_rounds = 0;
    double share() const { return load.value / static_cast<double>(fan_out); }
  };

  /// A peer that we have polled in this round, and that accepts offers.
  struct peer {
    std::string name;
    std::string zone;
    double capacity;  ///< Its weight divided by the mean weight.
    double load;
    /// The part of `load` from segments that each bring the peer a tenth of its fair load or more.
    double large_load;
    bool is_warming_up;
    std::optional<std::uint32_t> last_offered_segment{};
    bool has_accepted = false;  ///< Whether it has accepted `last_offered_segment`.
  };

  enum class offer_kind : std::uint8_t {
    share,     ///< The peer that accepts serves the segment together with us.
    move,      ///< The peer that accepts serves the segment instead of us.
    displace,  ///< Like `move`, but the peer must then pass on smaller segments to make room.
  };

  /// A segment that we will offer to peers in this round.
  struct planned_offer {
    offer_kind kind;
    std::uint32_t segment;
    std::size_t targets_needed = 1;  ///< How many peers must still accept.
    /// For offer_kind::share: how many members should serve the segment in the end.
    std::size_t wanted_fan_out = 0;
  };

  // Measuring our own load and that of our peers.
  void measure(const ring_table& ring, std::span<const segment_load> loads);
  /// Checks whether the segments that we have recently accepted bring the load that was offered.
  void check_arrivals(const ring_table& ring, const std::map<std::uint32_t, double>& counted);
  /// Records that a segment had `factor` times its normal load just after it moved to us.
  void note_move_cost(double factor);
  /// Lowers the estimated cost of a move if it is old and we have long been overloaded.
  void decay_stale_move_cost();
  /// Halves `cache_wait_rounds_` and `evacuation_wait_rounds_` after a long quiet time.
  void shorten_waits();
  /// Whether the segment has too little load to justify a claim, or to be shared by so many
  /// members.
  bool is_cold(const tracked_segment& tracked) const;
  /// Whether we should drop our claim on the segment. `rank` is our position among its claimants.
  bool should_withdraw(const tracked_segment& tracked, std::size_t rank) const;
  std::optional<question> poll_peers(const ring_table& ring);
  void learn_loads(const ring_table& ring, const query_result& replies);

  // Planning the offers of a round. Each parameter `segments` is the result of
  // segments_worth_a_claim().
  void plan(const ring_table& ring);
  std::vector<std::uint32_t> segments_worth_a_claim() const;
  /// Plans offers that spread each hot segment over more members.
  void plan_sharing(const ring_table& ring, std::span<const std::uint32_t> segments);
  void plan_moves(std::span<const std::uint32_t> segments);
  /// The last resort in an overload: gives up a large segment although no peer has room for it.
  void plan_escalation(const ring_table& ring, std::span<const std::uint32_t> segments);
  /// Whether we should leave a shared segment to its other members, because they have more weight.
  bool is_better_on_heavier_assignees(const ring_table& ring, std::uint32_t segment) const;
  /// Decides whether to begin or end an evacuation, in which we serve only our claims and pins.
  void update_evacuation(const ring_table& ring);
  /// Claims our large segments, and lets the ring give all our other segments to peers.
  void evacuate();
  double busiest_peer_normalized_load(const ring_table& ring) const;

  // Making and accepting offers.
  /// The highest normalized load that a peer may reach by accepting this segment, or nothing if the
  /// segment should not be offered.
  std::optional<double> target_limit(offer_kind kind, const tracked_segment& tracked) const;
  /// The highest normalized load that a peer may reach while its caches for a new segment are cold.
  double cold_cache_limit() const;
  peer* choose_target(const ring_table& ring, const planned_offer& planned, double share,
                      double limit);
  std::optional<question> make_offer(const ring_table& ring, const planned_offer& planned);
  void note_offer_reply(const query_result& replies);
  bool accepts_offers() const;
  /// Whether we may accept this much more load while earlier accepted load has yet to arrive.
  bool may_await(double share) const;
  std::string make_reply(double load, bool has_accepted) const;

  /// Whether we have measured a whole round since we began to serve.
  bool has_measured() const { return rounds_ >= 2; }

  /// The higher of our average load and our latest load, plus an allowance for cold caches. We
  /// accept segments only if even this leaves room. Both values are needed, because the average
  /// lags behind a change, and the latest round is noisy.
  double high_load() const;
  /// The lower of our average load and our latest load. We offer segments only if even this is too
  /// high.
  double low_load() const { return std::min(average_load_, latest_load_); }
  /// Adjusts our load estimates at once when we gain or lose a segment.
  void add_load(double change);

  double capacity_of(const ring_node& node) const;
  /// The load that we would have in a perfectly balanced cluster, given our weight.
  double fair_load() const { return usual_load_ * capacity_; }
  /// Whether our load exceeds our fair load by more than this many times the tolerance.
  bool is_overloaded_by(double tolerances) const;
  /// Whether we are still well overloaded although we have made offers for some rounds.
  bool is_stuck() const;
  /// Normalized loads that differ by less than this count as equal.
  double margin() const { return options_.tolerance / 2 * usual_load_; }

  /// The load of the segments that we have accepted from peers, but whose requests have yet to
  /// come.
  double awaited_load() const;
  /// The load that really reaches us (so without awaited_load()), as a fraction of our fair load.
  double proven_relative_load() const { return (low_load() - awaited_load()) / fair_load(); }

  /// Whether our share of the segment is at least a tenth of our fair load.
  bool is_large(const tracked_segment& tracked) const;
  /// The sum of our shares of the segments for which is_large() is true.
  double large_load() const;
  double normalized_large_load() const { return large_load() / capacity_; }

  /// Whether the cost of a move is still unknown, so that we move small segments to measure it.
  bool is_testing_move_cost() const;
  /// How many times its normal load we expect a segment to have just after a move.
  double assumed_move_cost() const;

  std::string name_;
  balancer_options options_;
  base::rng random_;
  bool is_paused_locally_ = false;
  pause_command pause_;
  bool is_warming_up_ = false;

  // Our own measurements.
  /// Rounds since we last began to serve, or since traffic returned after an idle time.
  unsigned rounds_ = 0;
  std::map<std::uint32_t, tracked_segment> tracked_;
  moving_average untracked_load_;  ///< The load of all segments that are too small for `tracked_`.
  /// The total load of the last round, including requests for segments that are not ours.
  double counted_load_ = 0;
  double average_load_ = 0;
  double latest_load_ = 0;
  double cold_cache_load_ = 0;  ///< The extra load of new segments while their caches are cold.

  // Our knowledge of the cluster.
  std::size_t serving_members_ = 0;
  double mean_weight_ = 1;
  double capacity_ = 1;    ///< Our weight divided by the mean weight.
  double usual_load_ = 0;  ///< The load of a typical member of mean weight.
  move_cost move_cost_;
  std::vector<std::string> unpolled_peers_;
  /// The load that each peer has last reported, by the peer's name.
  std::map<std::string, double> peer_loads_;

  // The state of the current round.
  std::vector<peer> peers_;
  std::deque<planned_offer> planned_offers_;
  /// While an offer of ours awaits its reply, the index in `peers_` of the peer that it was sent
  /// to.
  std::optional<std::size_t> asked_peer_;
  unsigned offers_left_ = 0;

  // Decisions and counts that last for several rounds.
  /// The segments that a peer has accepted but that we still claim, with the name of that peer.
  std::map<std::uint32_t, std::string> handed_over_;
  unsigned overloaded_rounds_ = 0;  ///< Consecutive rounds in which we were overloaded.
  unsigned move_cost_test_rounds_ = 0;
  /// The value of `move_cost_.generation` in the last round, to detect a new measurement.
  std::uint64_t seen_cost_generation_ = 0;
  /// Rounds in which we were overloaded since any member last measured the cost of a move.
  unsigned stale_cost_rounds_ = 0;
  offer_backoff backoff_;
  unsigned cache_wait_rounds_;  ///< For how many rounds we wait for a new segment's cache to warm.
  /// Set while we serve only our claims and pins (an evacuation). It is the load that we have
  /// thereby given to our peers, divided by our fair load.
  std::optional<double> evacuated_load_;
  /// For how many rounds a segment must stay too hot before we give our small segments away.
  unsigned evacuation_wait_rounds_;
  /// Consecutive rounds in which we had room to take back the segments that we gave away.
  unsigned rounds_with_room_ = 0;
  /// Consecutive rounds without an evacuation or a cold cache. After many, the waits are halved.
  unsigned uneventful_rounds_ = 0;
  std::uint64_t accepted_offers_ = 0;
};

}  // namespace lifering::balancer_detail
