// The state machine of one member's balancer. It has no clock, thread or socket. lib/protocols.md
// gives an overview of its rules.
//
// The I/O driver calls begin_round() at regular intervals. As long as it gets a `question` (a
// query) back, it sends that query and passes the replies to resume(). It passes the queries of
// peers to handle_query(), and each new ring to ring_changed(). After every call it publishes
// claims(), if they have changed.
//
// Terms:
//   - A *load* is a cost per second, where the application states the cost of each request.
//   - A member's *capacity* is its weight divided by the mean weight. Its *normalized load* is its
//     load divided by its capacity, which makes members of different weights comparable.
//   - The *usual load* is the normalized load of a typical member. A member's ideal or *fair load*
//     is the usual load times its capacity.
//   - A *segment* is one of the ring's equal ranges of hashes. The number of members that serve it
//     is its *fan-out*. Each of them gets an equal *share* of the segment's load.
//   - A member *claims* a segment by listing it in its gossiped member record. The ring then gives
//     the segment to the members that claim it, instead of to its original owner.
//   - An *offer* is a message that asks a peer, its *target*, to take over or to share a segment.
//   - A member *evacuates* by serving only its claimed and pinned segments. The ring then gives all
//     its other segments to its peers.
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

/// The messenger topic of all queries between balancers. A new message format needs a new topic.
inline constexpr std::string_view topic = "lifering.balancer";
/// The topic on which lib/components/control sends the operator's "status", "pause" or "resume".
/// The response is a phrase for the operator, which is empty if the balancer is working normally.
inline constexpr std::string_view operator_topic = "lifering.balancer.operator";

/// How long a balancer waits for its peers to respond to a query. The time allows for one retry on
/// a slow network.
constexpr std::chrono::milliseconds query_timeout(std::chrono::milliseconds probe_timeout) {
  return std::max(std::chrono::milliseconds{500}, probe_timeout * 5 / 2);
}

/// The cost per second that this member has counted for a segment in one round.
struct segment_load {
  std::uint32_t segment;
  double load;
};

/// The segments that this member claims. They are published in its member
/// record, and override the ring's normal placement; see ring_claims.
struct wanted_claims {
  std::vector<std::uint32_t> segments;
  /// Whether the member serves only its claimed and pinned segments, and leaves the rest to peers.
  bool claims_only = false;

  friend bool operator==(const wanted_claims&, const wanted_claims&) = default;
};

/// Decides which segments this member hands off to its peers or takes from them, to even out the
/// load.
class machine {
 public:
  machine(std::string name, const balancer_options& options, base::rng random);

  /// Returns a query that polls a few of these peers to learn whether the operator has paused
  /// balancing. A member sends it when it starts. `peers` must not be empty.
  question make_pause_query(std::vector<std::string> peers);
  /// Adopts the newest pause command in the replies. Returns whether any balancer has responded.
  bool learn_pause_command(const query_result& replies);

  /// Starts a balancing round, given each segment's load in the round that has just ended. Returns
  /// a query that polls some peers for their loads, or nothing if there are no peers.
  std::optional<question> begin_round(const ring_table& ring, std::span<const segment_load> loads);

  /// Continues the round with the replies to our last query. Returns the next query, which offers
  /// one of our segments to a peer, or nothing if the round is over.
  std::optional<question> resume(const ring_table& ring, const query_result& replies);

  /// Responds to a peer's query for our load, or to its offer of a segment. Returns
  /// nothing if the query is malformed.
  std::optional<std::string> handle_query(const ring_table& ring, std::string_view from,
                                          std::string_view payload);

  /// Call this for each new ring. We stop claiming a segment that we have handed
  /// off to a peer as soon as the ring shows that the peer serves it.
  void ring_changed(const ring_table& ring);
  /// Whether we are waiting for the ring to show that a peer has taken over one of our segments.
  bool awaits_ring() const { return !handed_off_.empty(); }

  /// Pauses or resumes only this member.
  void set_paused(bool is_paused) { is_paused_locally_ = is_paused; }
  /// Pauses or resumes balancing in the whole cluster, on the operator's command. Peers learn of it
  /// from our replies to their queries.
  void set_cluster_paused(bool is_paused) { pause_ = {pause_.generation + 1, is_paused}; }
  /// Tells whether this member has just started, and its weight is still being ramped up.
  void set_warming_up(bool is_warming_up) { is_warming_up_ = is_warming_up; }
  /// Tells whether this member's keys are served elsewhere for now, although it is in the ring. Its
  /// load then says nothing about its capacity.
  void set_declines_keys(bool declines_keys) { declines_keys_ = declines_keys; }

  /// The segments that we currently claim, for publishing in our member record.
  wanted_claims claims() const;
  bool is_paused() const { return is_paused_locally_ || pause_.is_paused; }
  bool is_cluster_paused() const { return pause_.is_paused; }
  const offer_backoff& backoff() const { return backoff_; }
  double load() const { return has_measured() ? average_load_ : counted_load_; }
  /// The measured factor by which cold caches raise a segment's load just after it has moved.
  double move_cost_factor() const { return move_cost_.factor; }
  /// Our estimate of the load of a typical member of mean weight.
  double usual_load() const { return usual_load_; }
  /// Our load divided by the load that we would have in a perfectly balanced cluster. It is 0 while
  /// we take no part in balancing.
  double relative_load() const { return usual_load_ > 0 ? average_load_ / fair_load() : 0; }
  /// The number of segments whose load we measure individually.
  std::size_t tracked_segments() const { return tracked_.size(); }
  /// How many segments we have accepted from peers so far.
  std::uint64_t accepted_offers() const { return accepted_offers_; }

  /// The load that each peer in the ring has last reported.
  const std::map<std::string, double>& peer_loads() const { return peer_loads_; }

 private:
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

  /// A peer that has reported its load in this round, and is willing to take segments from us.
  struct peer {
    std::string name;
    std::string zone;
    double capacity;  ///< Its weight divided by the mean weight.
    double load;
    /// The peer's load from large segments only. A segment is large if it alone makes up at least a
    /// tenth of the peer's ideal load.
    double large_load;
    bool is_warming_up;  ///< It has just started, and its weight is still being ramped up.
    /// The segment that we have last offered to this peer.
    std::optional<std::uint32_t> last_offered_segment{};
    bool has_accepted = false;  ///< Whether it has accepted `last_offered_segment`.
  };

  enum class offer_kind : std::uint8_t {
    share,     ///< The peer that accepts serves the segment together with us.
    move,      ///< The peer that accepts serves the segment instead of us.
    displace,  ///< Like `move`, but the peer must then pass on smaller segments to make room.
  };

  /// A segment that we will offer to peers in this round, to take over or to share.
  struct planned_offer {
    offer_kind kind;
    std::uint32_t segment;
    std::size_t targets_needed = 1;  ///< How many peers must still accept.
    /// For offer_kind::share: how many members should serve the segment in the end.
    std::size_t wanted_fan_out = 0;
  };

  // Measuring our own load and that of our peers.
  /// Updates our average loads with the loads that were counted in the last round.
  void measure(const ring_table& ring, std::span<const segment_load> loads);
  /// Checks whether the segments that we have just taken over bring the load that we were told.
  void check_arrivals(const ring_table& ring, const std::map<std::uint32_t, double>& counted);
  /// Records that a segment had `factor` times its normal load just after it moved to us.
  void note_move_cost(double factor);
  /// Lowers our estimate of the extra load that a move causes, if the estimate is old and we have
  /// long been overloaded.
  void decay_stale_move_cost();
  /// Halves `cache_wait_rounds_` and `evacuation_wait_rounds_` if neither was needed for a long
  /// time.
  void shorten_waits_if_quiet();
  /// Whether the segment has so little load that its original owner could have it back, or that
  /// fewer members could share it.
  bool is_cold(const tracked_segment& tracked) const;
  /// Whether we should withdraw our claim to the segment. `rank` is our position in the list of the
  /// members that serve it.
  bool should_withdraw(const tracked_segment& tracked, std::size_t rank) const;
  /// Returns a query that polls the next few peers for their loads.
  std::optional<question> poll_peers(const ring_table& ring);
  /// Records the loads that peers have reported, and updates our estimate of a typical load.
  void learn_loads(const ring_table& ring, const query_result& replies);

  // Deciding which segments we offer to peers in this round. These functions fill
  // `planned_offers_`. Each parameter `segments` is the result of segments_worth_a_claim().
  void plan(const ring_table& ring);
  /// Our segments that have enough load to be worth moving or sharing, the busiest first.
  std::vector<std::uint32_t> segments_worth_a_claim() const;
  /// Plans offers to share each segment that has too much load for its current members.
  void plan_sharing(const ring_table& ring, std::span<const std::uint32_t> segments);
  /// If we are overloaded, plans to offer some of our segments to peers.
  void plan_moves(std::span<const std::uint32_t> segments);
  /// In a long overload, gets rid of one of our busiest segments although no peer has room for it.
  void shed_one_segment(const ring_table& ring, std::span<const std::uint32_t> segments);
  /// Whether we should stop serving a segment that we share with other members, because they have
  /// more weight and can carry our part.
  bool should_stop_sharing(const ring_table& ring, std::uint32_t segment) const;
  /// Begins or ends an evacuation, in which we offload all our small segments to peers to make room
  /// for a very busy one.
  void update_evacuation(const ring_table& ring);
  /// Keeps only the segments that bring us much load, and lets the ring give the others to peers.
  void evacuate();
  /// The highest load that any peer has reported, divided by that peer's relative weight.
  double busiest_peer_normalized_load(const ring_table& ring) const;

  // Making and accepting offers. An offer asks a peer to take over or to share a segment.
  /// The highest load, relative to its weight, that a peer may reach by accepting this segment.
  /// Returns nothing if we should not offer the segment.
  std::optional<double> target_limit(offer_kind kind, const tracked_segment& tracked) const;
  /// The highest load, relative to its weight, that a peer may reach while its caches for a new
  /// segment are cold.
  double cold_cache_limit() const;
  /// The best peer to take the planned segment, or null if no peer has room for the load `share`.
  peer* choose_target(const ring_table& ring, const planned_offer& planned, double share,
                      double limit);
  /// The query that offers the planned segment to the next peer, or nothing if we are done.
  std::optional<question> make_offer(const ring_table& ring, const planned_offer& planned);
  /// Processes a peer's reply to our request to take a segment.
  void note_offer_reply(const query_result& replies);
  /// Whether we are currently willing to take segments from peers.
  bool accepts_offers() const;
  /// Whether we may accept a segment with the load `share`, although the requests for segments that
  /// we accepted earlier may not have reached us yet.
  bool may_accept_more(double share) const;
  /// Encodes our reply to a peer. `has_accepted` says whether we take the segment that it offered.
  std::string make_reply(double load, bool has_accepted) const;

  /// Whether we have measured a whole round since we began to serve.
  bool has_measured() const { return rounds_ >= 2; }

  /// A high estimate of our load, by which we decide whether we have room for another segment. It
  /// is the greater of the moving average and the last round's load, plus the extra load that we
  /// expect from cold caches.
  double high_load() const;
  /// A low estimate of our load, by which we decide whether we are overloaded. It is the smaller of
  /// the moving average and the last round's load.
  double low_load() const { return std::min(average_load_, latest_load_); }
  /// Adjusts our load estimates immediately when we gain or lose a segment.
  void add_load(double change);

  /// The node's weight divided by the mean weight.
  double capacity_of(const ring_node& node) const;
  /// The load that we would have in a perfectly balanced cluster, given our weight.
  double fair_load() const { return usual_load_ * capacity_; }
  /// Whether our load exceeds fair_load() by more than the fraction
  /// `tolerances * options_.tolerance`.
  bool is_overloaded_by(double tolerances) const;
  /// Whether we are still clearly overloaded after several rounds of offering segments to peers.
  bool is_stuck() const;
  /// When we compare the loads of two members (relative to their weights), we ignore a difference
  /// that is smaller than this.
  double margin() const { return options_.tolerance / 2 * usual_load_; }

  /// The load of the segments that we have accepted from peers, but whose requests have yet to
  /// come.
  double awaited_load() const;
  /// Our load without the segments whose requests have yet to come, as a fraction of the load that
  /// we would have in a perfectly balanced cluster.
  double proven_relative_load() const { return (low_load() - awaited_load()) / fair_load(); }

  /// Whether this segment alone brings us at least a tenth of our ideal load, fair_load().
  bool is_large(const tracked_segment& tracked) const;
  /// The load that we get from large segments only; see is_large().
  double large_load() const;
  /// large_load() divided by our relative weight, so that it can be compared between members.
  double normalized_large_load() const { return large_load() / capacity_; }

  /// Whether we are still moving small segments as a test, to measure how much extra load a move
  /// causes through cold caches.
  bool is_testing_move_cost() const;
  /// How many times its normal load we expect a segment to have just after a move.
  double assumed_move_cost() const;

  std::string name_;  ///< This member's name.
  balancer_options options_;
  base::rng random_;
  bool is_paused_locally_ = false;
  pause_command pause_;         ///< The operator's newest command to pause or resume all balancers.
  bool is_warming_up_ = false;  ///< Our weight is still being ramped up after our start.
  bool declines_keys_ = false;

  // Our own measurements.
  /// The number of balancing rounds since we began to serve requests, or since traffic returned
  /// after an idle time.
  unsigned rounds_ = 0;
  /// The segments whose load we measure individually, by segment number.
  std::map<std::uint32_t, tracked_segment> tracked_;
  moving_average untracked_load_;  ///< The load of all segments that are too small for `tracked_`.
  /// The total load of the last round, including requests for segments that are not ours.
  double counted_load_ = 0;
  double average_load_ = 0;  ///< The moving average of our load.
  /// Our load in the last round alone, without averaging.
  double latest_load_ = 0;
  double cold_cache_load_ = 0;  ///< The extra load of new segments while their caches are cold.

  // Our knowledge of the cluster.
  /// The number of members that take part in balancing, including us.
  std::size_t serving_members_ = 0;
  double mean_weight_ = 1;
  double capacity_ = 1;    ///< Our weight divided by the mean weight.
  double usual_load_ = 0;  ///< The load of a typical member of mean weight.
  /// The cluster's newest measurement of how much a segment's load rises just after a move.
  move_cost move_cost_;
  /// The peers that we have yet to poll for their loads in the current pass through all peers.
  std::vector<std::string> unpolled_peers_;
  /// The load that each peer has last reported, by the peer's name.
  std::map<std::string, double> peer_loads_;

  // The state of the current round.
  /// The peers to which we may offer segments in this round.
  std::vector<peer> peers_;
  std::deque<planned_offer> planned_offers_;  ///< The segments that we have yet to offer them.
  /// The index in `peers_` of the peer to which we have offered a segment, until it replies.
  std::optional<std::size_t> offer_target_;
  /// How many more offers we may make in this round.
  unsigned offers_left_ = 0;

  // Decisions and counts that last for several rounds.
  /// The segments that we have handed off to a peer, with that peer's name. We keep them listed in
  /// our member record until the ring shows that the peer serves them.
  std::map<std::uint32_t, std::string> handed_off_;
  unsigned overloaded_rounds_ = 0;  ///< Consecutive rounds in which we were overloaded.
  /// For how many rounds we have tried test moves, to measure the extra load that a move causes.
  unsigned move_cost_test_rounds_ = 0;
  /// The value of `move_cost_.generation` in the last round, to detect a new measurement.
  std::uint64_t seen_cost_generation_ = 0;
  /// For how many rounds we have been overloaded since `move_cost_` was last updated.
  unsigned stale_cost_rounds_ = 0;
  /// Makes us reject segments for a while if requests for accepted ones have not reached us.
  offer_backoff backoff_;
  unsigned cache_wait_rounds_;  ///< For how many rounds we wait for a new segment's cache to warm.
  /// Set while we have offloaded all our small segments to peers (an evacuation). It holds the load
  /// of those segments, as a fraction of fair_load().
  std::optional<double> evacuated_load_;
  /// For how many rounds one segment must overload us before we offload all our small segments.
  unsigned evacuation_wait_rounds_;
  /// Consecutive rounds in which we had room to take back the segments that we offloaded.
  unsigned rounds_with_room_ = 0;
  /// Consecutive rounds in which we neither had cold caches nor had offloaded our small segments.
  /// After many such rounds, `cache_wait_rounds_` and `evacuation_wait_rounds_` are halved.
  unsigned uneventful_rounds_ = 0;
  std::uint64_t accepted_offers_ = 0;  ///< How many segments we have accepted from peers so far.
};

}  // namespace lifering::balancer_detail
