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
//
// The machine runs the rounds and responds to peers. It consists of these parts, each of which uses
// only parts that are listed before it:
//   - `move_cost_estimator` knows how much extra load a move causes.
//   - `cluster_load` polls the peers, and estimates the usual load.
//   - `own_segments` measures our load, and keeps our claims.
//   - `offer_maker` relieves an overload by offering segments to peers.
//   - `evacuation` is the last resort if offers don't help.
//   - `offer_backoff` keeps us from accepting segments while we may be broken.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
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
#include "balancer/cluster_load.hpp"
#include "balancer/evacuation.hpp"
#include "balancer/messages.hpp"
#include "balancer/move_cost_estimator.hpp"
#include "balancer/offer_maker.hpp"
#include "balancer/own_segments.hpp"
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
  machine(const machine&) = delete;  // Its parts refer to each other.
  machine& operator=(const machine&) = delete;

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
  void ring_changed(const ring_table& ring) { own_.ring_changed(ring); }
  /// Whether we are waiting for the ring to show that a peer has taken over one of our segments.
  bool awaits_ring() const { return own_.awaits_ring(); }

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
  wanted_claims claims() const { return {own_.claims(), evacuation_.is_active()}; }
  bool is_paused() const { return is_paused_locally_ || pause_.is_paused; }
  bool is_cluster_paused() const { return pause_.is_paused; }
  const offer_backoff& backoff() const { return backoff_; }
  double load() const { return own_.has_measured() ? own_.average_load() : own_.counted_load(); }
  /// The measured factor by which cold caches raise a segment's load just after it has moved.
  double move_cost_factor() const { return move_cost_.latest().factor; }
  /// Our estimate of the load of a typical member of mean weight.
  double usual_load() const { return cluster_.usual_load(); }
  /// Our load divided by the load that we would have in a perfectly balanced cluster. It is 0 while
  /// we take no part in balancing.
  double relative_load() const {
    return usual_load() > 0 ? own_.average_load() / cluster_.fair_load() : 0;
  }
  /// The number of segments whose load we measure individually.
  std::size_t tracked_segments() const { return own_.tracked().size(); }
  /// How many segments we have accepted from peers so far.
  std::uint64_t accepted_offers() const { return accepted_offers_; }

  /// The load that each peer in the ring has last reported.
  const std::map<std::string, double>& peer_loads() const { return cluster_.peer_loads(); }

 private:
  void learn_from_arrivals(const arrival_report& report);
  /// Processes the replies to our poll. Returns those of the peers that take part in balancing.
  std::vector<peer_report> read_reports(const ring_table& ring, const query_result& replies);
  /// Decides what we do about our load in this round.
  void plan(const ring_table& ring, std::span<const peer_report> reports);

  /// Whether we are currently willing to take segments from peers.
  bool accepts_offers() const;
  bool may_accept_more(double share) const;
  /// Encodes our reply to a peer. `has_accepted` says whether we take the segment that it offered.
  std::string make_reply(double load, bool has_accepted) const;

  std::string name_;  ///< This member's name.
  balancer_options options_;
  bool is_paused_locally_ = false;
  pause_command pause_;         ///< The operator's newest command to pause or resume all balancers.
  bool is_warming_up_ = false;  ///< Our weight is still being ramped up after our start.
  bool declines_keys_ = false;
  /// Consecutive rounds in which we had neither cold caches nor an evacuation.
  unsigned uneventful_rounds_ = 0;
  std::uint64_t accepted_offers_ = 0;

  move_cost_estimator move_cost_;
  cluster_load cluster_;
  own_segments own_{name_, options_, cluster_};
  offer_maker offers_{name_, options_, cluster_, move_cost_, own_};
  evacuation evacuation_{name_, cluster_, own_};
  offer_backoff backoff_;
};

}  // namespace lifering::balancer_detail
