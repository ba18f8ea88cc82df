// The decisions of one member's balancer, without clock, thread or socket. lib/protocols.md has the
// rules.
//
// The driver calls begin_round() at regular intervals. While it gets a question back, it asks that
// question and passes the replies to resume(). It passes the questions of peers to answer(), and
// each new ring to ring_changed(). After every call it publishes claims(), if they have changed.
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

#include "balancer/messages.hpp"
#include "balancer/trust.hpp"
#include "base/rng.hpp"

namespace lifering::balancer_detail {

/// The topic of all questions. Another format of the messages would need another topic.
inline constexpr std::string_view topic = "lifering.balancer";
/// The control address asks "status", "pause" or "resume" with this topic, and gets a phrase for
/// the operator, which is empty if there is nothing to say. lib/control is the other end.
inline constexpr std::string_view operator_topic = "lifering.balancer.operator";

/// For how long a question waits for its answers. That allows for a repetition on a slow path.
constexpr std::chrono::milliseconds question_timeout(std::chrono::milliseconds probe_timeout) {
  return std::max(std::chrono::milliseconds{500}, probe_timeout * 5 / 2);
}

/// The cost per second that this member has counted for a segment in one round.
struct segment_load {
  std::uint32_t segment;
  double load;
};

/// What the machine wants in its member's record; see ring_claims.
struct wanted_claims {
  std::vector<std::uint32_t> segments;
  bool claims_only = false;

  friend bool operator==(const wanted_claims&, const wanted_claims&) = default;
};

class machine {
 public:
  machine(std::string name, const balancer_options& options, base::rng random);

  /// The question by which a member that has just started learns the operator's order from a few
  /// of these peers, of which there must be one at least.
  question ask_for_order(std::vector<std::string> peers);
  /// Takes the operator's order from any replies. Returns whether a balancer has answered.
  bool learn_order(const query_result& replies);

  /// Takes the loads of the round that has just ended, and returns the question to some peers.
  std::optional<question> begin_round(const ring_table& ring, std::span<const segment_load> loads);

  /// Takes the replies to the last question, and returns the next offer, if there is one.
  std::optional<question> resume(const ring_table& ring, const query_result& replies);

  /// Answers a peer's question. Returns nothing if the question is malformed.
  std::optional<std::string> answer(const ring_table& ring, std::string_view from,
                                    std::string_view payload);

  /// Drops the claims that we have kept only until the ring showed those of their new holders.
  void ring_changed(const ring_table& ring);
  bool awaits_ring() const { return !handed_over_.empty(); }

  /// Forgets all but the pauses, because the segments of another ring mean other keys.
  void change_ring(std::uint32_t max_width);

  /// Pauses this member alone.
  void set_paused(bool is_paused) { is_paused_here_ = is_paused; }
  /// Obeys the operator, and passes the order on to all peers that have an older one.
  void order_pause(bool is_paused) { order_ = {order_.generation + 1, is_paused}; }
  void set_warming_up(bool is_warming_up) { is_warming_up_ = is_warming_up; }

  wanted_claims claims() const;
  bool is_paused() const { return is_paused_here_ || order_.is_paused; }
  bool is_paused_by_order() const { return order_.is_paused; }
  const trust& own_trust() const { return trust_; }
  double load() const { return rounds_ >= 2 ? average_load_ : counted_load_; }
  double move_cost_factor() const { return move_cost_.factor; }
  double usual_load() const { return usual_; }
  /// Our load divided by what is usual for our weight. It is 0 while we take no part.
  double relative_load() const { return usual_ > 0 ? average_load_ / (usual_ * capacity_) : 0; }
  std::size_t tracked_segments() const { return held_.size(); }
  std::uint64_t offers_taken() const { return offers_taken_; }

  /// The load that each peer in the ring has last told us.
  const std::map<std::string, double>& peer_loads() const { return peer_loads_; }

 private:
  /// A moving average that starts anew when the load jumps.
  struct average {
    double value = 0;
    unsigned samples = 0;
    void add(double sample, double least_jump);
  };

  /// The state of a segment that we have taken, until we count about the load that was offered.
  struct arrival {
    unsigned low_rounds = 0;     ///< Whole rounds in which we have counted far less.
    unsigned costly_rounds = 0;  ///< Whole rounds in which we have counted far more.
  };

  /// A segment that we serve, and that is claimed or has a notable load.
  struct held_segment {
    average load;  ///< Of the whole segment, over all of its holders.
    std::size_t width = 1;
    std::size_t greatest_width = 1;
    bool is_claimed = false;
    bool is_pinned = false;
    bool is_rising = false;  ///< The last round had far more than `load`, or began a jump.
    std::optional<arrival> arriving{};  ///< Meanwhile `load` is what the giver has told us.
    unsigned settling = 0;  ///< For how many more rounds our ring may lack our new claim.
    unsigned cold_rounds = 0;
    unsigned giant_rounds = 0;  ///< For how long it has been a reason to shed.
    double part() const { return load.value / static_cast<double>(width); }
  };

  /// A peer that takes offers in this round.
  struct peer {
    std::string name;
    std::string zone;
    double capacity;  ///< Its weight divided by the mean weight.
    double load;
    double large_load;
    bool is_warming_up;
    std::optional<std::uint32_t> last_offered{};
    bool has_taken = false;  ///< Whether it has accepted that offer.
  };

  /// Something to try in this round: move our part of a segment, or recruit further holders.
  struct step {
    std::uint32_t segment;
    std::size_t takers;         ///< How many peers must still accept.
    std::size_t new_width = 0;  ///< The width that recruiting aims at, or 0 for a move.
    bool displaces = false;     ///< The taker is to make room by passing its smaller segments on.
  };

  void measure(const ring_table& ring, std::span<const segment_load> loads);
  void check_arrivals(const ring_table& ring, const std::map<std::uint32_t, double>& counted);
  void note_move_cost(double factor);
  void doubt_move_cost();
  void shorten_waits();
  bool is_cold(const held_segment& held) const;
  bool is_surplus(const held_segment& held, std::size_t rank) const;
  std::optional<question> poll(const ring_table& ring);
  void learn_loads(const ring_table& ring, const query_result& replies);
  void plan(const ring_table& ring);
  bool is_too_heavy(const ring_table& ring, std::uint32_t segment) const;
  void shed_or_return(const ring_table& ring);
  void shed_small_segments();
  double busiest_peer_level(const ring_table& ring) const;
  std::optional<double> taker_limit(const step& next, const held_segment& held) const;
  bool is_probing() const;
  double assumed_cost() const;
  double peak_limit() const;
  peer* choose_taker(const ring_table& ring, const step& next, double part, double limit);
  std::optional<question> offer(const ring_table& ring, const step& next);
  void note_reply(const query_result& replies);
  bool takes_offers() const;
  bool dares_to_take(double part) const;
  double capacity_of(const ring_node& node) const;

  /// The average lags behind a change, and the latest round is noisy. So we take on load only if
  /// both leave room, and shed load only if both are too high.
  double high_load() const;
  double low_load() const;
  void add_load(double change);

  /// The load that we have taken and not yet seen.
  double awaited_load() const;
  /// Our level without that load, relative to the usual load.
  double proven_level() const { return (low_load() - awaited_load()) / (usual_ * capacity_); }

  /// The load of our large segments, which are those that we keep when we shed.
  double large_load() const;
  double large_level() const { return large_load() / capacity_; }
  bool is_large(const held_segment& held) const;
  bool is_stuck() const;

  /// A *level* is a load divided by a capacity. Levels that differ by less than this count as
  /// equal.
  double margin() const { return options_.tolerance / 2 * usual_; }
  std::string reply(double load, bool has_taken) const;

  std::string name_;
  balancer_options options_;
  base::rng random_;
  bool is_paused_here_ = false;
  pause_order order_;
  bool is_warming_up_ = false;

  // What we have measured.
  unsigned rounds_ = 0;  ///< Since we last began to serve, or traffic returned.
  std::map<std::uint32_t, held_segment> held_;
  average rest_;             ///< The load of all segments that are too small for `held_`.
  double counted_load_ = 0;  ///< Of the last round, also for segments that are not ours.
  double average_load_ = 0;
  double latest_load_ = 0;
  double surcharge_ = 0;  ///< What new segments cost on top of that, while their caches are cold.

  // What we know about the cluster.
  std::size_t serving_ = 0;
  double mean_weight_ = 1;
  double capacity_ = 1;  ///< Our weight divided by the mean weight.
  double usual_ = 0;     ///< The load of a typical member of mean weight.
  move_cost move_cost_;
  std::vector<std::string> unpolled_;
  std::map<std::string, double> peer_loads_;

  // The round that is under way.
  std::vector<peer> peers_;
  std::deque<step> steps_;
  std::optional<std::size_t> asked_;  ///< The index of the peer that has our offer.
  unsigned offers_left_ = 0;

  // What we have decided.
  std::map<std::uint32_t, std::string> handed_over_;  ///< Our claims that have a new holder.
  unsigned overloaded_rounds_ = 0;
  unsigned probing_rounds_ = 0;
  std::uint64_t doubted_generation_ = 0;
  unsigned doubting_rounds_ = 0;  ///< Overloaded rounds with that generation of `move_cost_`.
  trust trust_;
  unsigned costly_rounds_max_;
  std::optional<double> shed_;  ///< The load that we have shed, divided by our fair load.
  unsigned rounds_until_shedding_;
  unsigned calm_rounds_ = 0;
  unsigned uneventful_rounds_ = 0;  ///< Without shedding, and without a costly segment.
  std::uint64_t offers_taken_ = 0;
};

}  // namespace lifering::balancer_detail
