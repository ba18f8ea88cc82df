// Decides which segments this member offers to which peers, and makes the offers one at a time. The
// longer the member is overloaded, the more disruptive are its offers:
//
//   1. A very busy segment is shared with more members immediately, even without an overload.
//   2. After a short overload, segments are moved to peers that have room for them.
//   3. If no peer has room, the member is *stuck*. It then also offers to share less busy segments,
//      and gives up a large segment even though that overloads a peer.
//
// machine.hpp defines the other terms.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <lifering/balancer.hpp>
#include <lifering/ring.hpp>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "balancer/cluster_load.hpp"
#include "balancer/messages.hpp"
#include "balancer/move_cost_estimator.hpp"
#include "balancer/own_segments.hpp"

namespace lifering::balancer_detail {

struct addressed_offer {
  std::string target;
  offer_message offer;
};

class offer_maker {
 public:
  offer_maker(std::string name, const balancer_options& options, const cluster_load& cluster,
              const move_cost_estimator& move_cost, own_segments& own)
      : name_(std::move(name)),
        options_(options),
        cluster_(cluster),
        move_cost_(move_cost),
        own_(own) {}

  // How long we have been overloaded.

  /// Call this once per round, before plan().
  void update_overload();
  /// Call this when we have accepted a segment from a peer.
  void note_accepted_segment();
  void forget_overload() { overloaded_rounds_ = 0; }
  bool is_overloaded() const { return overloaded_rounds_ > 0; }
  /// Whether we are still clearly overloaded after several rounds of offering segments to peers.
  bool is_stuck() const;

  // The offers of one round.

  /// Discards the offers that remain from the last round.
  void begin_round();
  /// Plans offers to those of these peers that are willing to take segments. `is_warming_up` says
  /// that our own weight is still being ramped up.
  void plan(const ring_table& ring, std::span<const peer_report> reports, bool is_warming_up);
  bool has_plans() const { return !planned_offers_.empty(); }
  /// The next offer to send, or nothing if we are done. Pass its reply to note_reply().
  std::optional<addressed_offer> next_offer(const ring_table& ring);
  /// The peer whose reply to an offer we await, or null.
  const std::string* awaited_peer() const {
    return offer_target_ ? &peers_[*offer_target_].name : nullptr;
  }
  /// `reply` is empty if the peer has not responded.
  void note_reply(const std::optional<reply_message>& reply);

 private:
  /// A peer that has reported its load in this round, and is willing to take segments from us.
  struct peer {
    std::string name;
    std::string zone;
    double capacity;  ///< Its weight divided by the mean weight.
    double load;
    double large_load;   ///< See own_segments::large_load().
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

  // Planning. Each parameter `segments` is the result of segments_worth_a_claim().
  std::vector<std::uint32_t> segments_worth_a_claim() const;
  void plan_sharing(const ring_table& ring, std::span<const std::uint32_t> segments);
  void plan_moves(std::span<const std::uint32_t> segments);
  void shed_one_segment(const ring_table& ring, std::span<const std::uint32_t> segments,
                        bool is_warming_up);
  bool should_stop_sharing(const ring_table& ring, std::uint32_t segment) const;

  // Finding a peer for a planned offer.
  std::optional<double> sharing_limit(const tracked_segment& tracked) const;
  std::optional<double> moving_limit(offer_kind kind, const tracked_segment& tracked) const;
  double cold_cache_limit() const;
  peer* choose_target(const ring_table& ring, const planned_offer& planned, double share,
                      double limit);
  std::optional<addressed_offer> make_offer(const ring_table& ring, const planned_offer& planned);

  /// Whether our load exceeds our fair load by more than the fraction
  /// `tolerances * options_.tolerance`.
  bool is_overloaded_by(double tolerances) const;
  /// We ignore a difference between two normalized loads that is smaller than this.
  double margin() const { return options_.tolerance / 2 * cluster_.usual_load(); }
  double normalized_large_load() const { return own_.large_load() / cluster_.capacity(); }

  std::string name_;  ///< This member's name.
  balancer_options options_;
  const cluster_load& cluster_;
  const move_cost_estimator& move_cost_;
  own_segments& own_;
  unsigned overloaded_rounds_ = 0;  ///< Consecutive rounds in which we were overloaded.

  // The state of the current round.
  /// The peers to which we may offer segments in this round.
  std::vector<peer> peers_;
  std::deque<planned_offer> planned_offers_;  ///< The segments that we have yet to offer them.
  /// The index in `peers_` of the peer to which we have offered a segment, until it replies.
  std::optional<std::size_t> offer_target_;
  /// How many more offers we may make in this round.
  unsigned offers_left_ = 0;
};

}  // namespace lifering::balancer_detail
