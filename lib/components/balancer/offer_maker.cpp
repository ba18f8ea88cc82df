#include "balancer/offer_maker.hpp"

#include <algorithm>
#include <functional>
#include <lifering/ring/claims.hpp>
#include <map>
#include <string_view>
#include <tuple>

#include "balancer/assignment.hpp"

namespace lifering::balancer_detail {
namespace {

/// The most offers that we make in one round.
constexpr unsigned offers_per_round = 32;

// How long an overloaded member waits before each of its countermeasures.

/// We offer segments to peers once we have been overloaded for this many balancing rounds.
/// One round doesn't suffice, because it may be a brief spike, or only the start of a rise in load.
constexpr unsigned rounds_until_offers = 2;
/// If we are still clearly overloaded after this many rounds, we conclude that no peer has room for
/// our segments, and turn to more disruptive measures.
constexpr unsigned rounds_until_stuck = 4;
/// After this many overloaded rounds we offer even segments with little load.
/// These come last, because many of them must move to make a difference.
constexpr unsigned rounds_until_small_moves = 7;

}  // namespace

// How long we have been overloaded.

bool offer_maker::is_overloaded_by(double tolerances) const {
  return own_.low_load() > (1 + tolerances * options_.tolerance) * cluster_.fair_load();
}

bool offer_maker::is_stuck() const {
  return overloaded_rounds_ >= rounds_until_stuck && is_overloaded_by(1.5);
}

void offer_maker::update_overload() {
  const bool is_above_limit = own_.low_load() >= options_.min_load && is_overloaded_by(1);
  overloaded_rounds_ = is_above_limit ? overloaded_rounds_ + 1 : 0;
}

void offer_maker::note_accepted_segment() {
  // If the new segment has overloaded us heavily, we need not wait to see whether the overload is
  // a brief spike. So we advance `overloaded_rounds_`, to begin moving segments away sooner.
  if (is_overloaded_by(3))
    overloaded_rounds_ = std::max(overloaded_rounds_, rounds_until_stuck - 2);
}

// Planning a round.

void offer_maker::begin_round() {
  offer_target_.reset();
  planned_offers_.clear();
}

void offer_maker::plan(const ring_table& ring, std::span<const peer_report> reports,
                       bool is_warming_up) {
  offers_left_ = offers_per_round;
  peers_.clear();
  for (const auto& [node, reply] : reports) {
    if (reply.accepts_offers)
      peers_.push_back({node->name, node->zone, cluster_.capacity_of(*node), reply.load,
                        reply.large_load, reply.is_warming_up});
  }
  const std::vector<std::uint32_t> segments = segments_worth_a_claim();
  plan_sharing(ring, segments);
  plan_moves(segments);
  if (is_stuck()) shed_one_segment(ring, segments, is_warming_up);
}

/// Our segments that have enough load to be worth moving to a peer or sharing with one. They are
/// sorted by the load that they put on us, the highest first.
std::vector<std::uint32_t> offer_maker::segments_worth_a_claim() const {
  std::vector<std::uint32_t> segments;
  for (const auto& [segment, tracked] : own_.tracked()) {
    if (tracked.share() >= least_claimed_fraction * cluster_.fair_load())
      segments.push_back(segment);
  }
  std::ranges::sort(segments, std::greater{}, [this](std::uint32_t segment) {
    return std::pair(own_.tracked().at(segment).share(), segment);
  });
  return segments;
}

/// For each segment that puts too much load on each of its members, plans offers to share it with
/// further peers.
void offer_maker::plan_sharing(const ring_table& ring, std::span<const std::uint32_t> segments) {
  const std::size_t fan_out_limit =
      std::min<std::size_t>(options_.max_width, cluster_.serving_members());
  const double max_share = largest_share_fraction * cluster_.usual_load();
  for (const std::uint32_t segment : segments) {
    const tracked_segment& tracked = own_.tracked().at(segment);
    const assignment assigned = assignment_of(ring, name_, segment);
    const bool is_changing = assigned.fan_out != tracked.fan_out;
    if (tracked.is_pinned || is_changing || tracked.fan_out >= fan_out_limit) continue;
    if (tracked.share() > max_share && tracked.load.samples > 0) {
      // `fan_out` is how many members the segment needs. Every member that serves it now computes
      // the same number, and recruits only its own part (`targets`) of the missing members.
      const auto fan_out = static_cast<std::size_t>(
          std::min(tracked.load.value / max_share + 1, static_cast<double>(fan_out_limit)));
      const std::size_t targets = (fan_out - 1 - assigned.rank) / tracked.fan_out;
      if (targets > 0) planned_offers_.push_back({offer_kind::share, segment, targets, fan_out});
    } else if (is_stuck() && tracked.share() > 0.6 * max_share && planned_offers_.empty()) {
      // We have long been overloaded, and no peer has room for our whole part of this segment. So
      // we offer to share it with one more peer. We do that only above 0.6 * `max_share`, because
      // below 0.5 * `max_share` the new member would find the load too low and leave again.
      planned_offers_.push_back({offer_kind::share, segment, 1, tracked.fan_out + 1});
    }
  }
}

/// If we are overloaded, plans to offer our segments to peers. We may plan more moves than
/// needed, because moving_limit() cancels the remaining ones once our load is low enough.
void offer_maker::plan_moves(std::span<const std::uint32_t> segments) {
  // Wait until the overload has lasted for some rounds. If we don't know yet how much extra load a
  // move causes, we begin one round earlier with test moves, which measure that.
  if (overloaded_rounds_ < (move_cost_.is_testing() ? 1 : rounds_until_offers)) return;
  // Segments with very little load are moved only as test moves, or if the overload lasts and moves
  // cause no extra load. Many such segments must move to make a difference, and if each one then
  // had cold caches, the overload would only last longer.
  const bool is_lasting = is_stuck() || overloaded_rounds_ >= rounds_until_small_moves;
  const bool moves_small = move_cost_.is_testing() || (is_lasting && move_cost_.is_free());
  const double least_share = moves_small ? 0 : 4 * least_claimed_fraction * cluster_.fair_load();
  for (const std::uint32_t segment : segments) {
    if (own_.tracked().at(segment).share() >= least_share)
      planned_offers_.push_back({offer_kind::move, segment});
  }
}

/// Gets rid of one of our busiest segments although no peer has room for it. This is for a long
/// overload, in which our few busy segments may be too much for us even without all the others.
void offer_maker::shed_one_segment(const ring_table& ring, std::span<const std::uint32_t> segments,
                                   bool is_warming_up) {
  // First choice: stop serving a segment that we share with members of greater weight, who then
  // split our part among themselves. Our load drops immediately, so we cancel the moves that we had
  // planned for this round.
  for (const std::uint32_t segment : segments) {
    if (is_warming_up || !should_stop_sharing(ring, segment)) continue;
    own_.give_up(segment);
    overloaded_rounds_ = rounds_until_offers;
    return planned_offers_.clear();
  }
  // Second choice: offer a peer a large segment even though that overloads the peer, which
  // will then pass on small segments of its own. We begin with the smallest of our large segments,
  // because moving it disrupts the least.
  for (auto segment = segments.rbegin(); segment != segments.rend(); ++segment) {
    const tracked_segment& tracked = own_.tracked().at(*segment);
    if (own_.is_large(tracked) && tracked.fan_out >= options_.max_width)
      planned_offers_.push_back({offer_kind::displace, *segment});
  }
}

/// Whether we should stop serving a segment that we share with other members. Its load is split
/// equally among them regardless of their weights, so our part may be too much for us while members
/// of greater weight have room for it.
bool offer_maker::should_stop_sharing(const ring_table& ring, std::uint32_t segment) const {
  const claimed_segment* claim = ring.claim_of(segment);
  const tracked_segment& tracked = own_.tracked().at(segment);
  const double limit = normalized_large_load() - margin();
  if (claim == nullptr || tracked.fan_out < 2 || claim->claimants.size() != tracked.fan_out ||
      tracked.arrival || limit < cluster_.usual_load() + margin()) {
    return false;
  }
  bool any_has_more_weight = false;
  for (const ring_node* claimant : claim->claimants) {
    if (claimant->name == name_) continue;
    const auto polled = std::ranges::find(peers_, claimant->name, &peer::name);
    const double before = polled != peers_.end() ? polled->large_load : tracked.share();
    const double after = before + tracked.share() / static_cast<double>(tracked.fan_out - 1);
    // We keep serving the segment if this other member has less weight than we do, or if its load
    // after our leaving would be about as high as ours is now.
    const double capacity = cluster_.capacity_of(*claimant);
    if (capacity < cluster_.capacity() || after / capacity > limit) return false;
    any_has_more_weight = any_has_more_weight || capacity > cluster_.capacity();
  }
  return any_has_more_weight;
}

// Making the offers.

std::optional<addressed_offer> offer_maker::next_offer(const ring_table& ring) {
  while (!planned_offers_.empty() && offers_left_ > 0) {
    if (auto offer = make_offer(ring, planned_offers_.front())) return offer;
    planned_offers_.pop_front();
  }
  return std::nullopt;
}

/// The highest normalized load that a peer may have after it has begun to share this segment.
/// Returns nothing if we can't share the segment.
std::optional<double> offer_maker::sharing_limit(const tracked_segment& tracked) const {
  if (!tracked.is_claimed && own_.claims().size() >= max_claimed_segments) return std::nullopt;
  const double usual = cluster_.usual_load(), capacity = cluster_.capacity();
  const double own = own_.low_load() / capacity, relief = tracked.share() / capacity;
  // Normally a peer must have room for its part of a shared segment. We allow it to become
  // overloaded for a while in three cases:
  //   - We are overloaded ourselves.
  //   - Our part of the segment is more than twice `max_share`.
  //   - Our part exceeds `max_share` and the segment has lost members, as in a rolling restart.
  // `max_share` also grows with our own load, since the usual load lags behind a cluster-wide rise.
  const double own_high = own_.high_load(move_cost_.assumed_factor()) / capacity;
  const double max_share = largest_share_fraction * std::max(usual, own_high);
  const bool has_lost_members = tracked.fan_out < tracked.greatest_fan_out;
  const bool is_urgent = tracked.share() > (has_lost_members ? 1 : 2) * max_share;
  if (!is_overloaded() && !is_urgent) return usual + 2 * margin();
  return std::max(own, usual) + std::max(relief, is_urgent ? tracked.share() : 0);
}

/// The highest normalized load that a peer may have after it has taken this segment over. Returns
/// nothing if we should keep the segment, for example because earlier moves have lowered our load
/// enough.
std::optional<double> offer_maker::moving_limit(offer_kind kind,
                                                const tracked_segment& tracked) const {
  // Don't move a segment that we have only just taken over, or whose load is rising. We could state
  // too low a load for it, and the peer would then blame the difference on its cold caches.
  if (tracked.arrival || tracked.is_load_rising) return std::nullopt;
  const double usual = cluster_.usual_load(), capacity = cluster_.capacity();
  const double own = own_.low_load() / capacity, relief = tracked.share() / capacity;
  if (kind == offer_kind::displace) {
    if (normalized_large_load() < usual + 3 * margin()) return std::nullopt;
    return normalized_large_load() - margin();
  }
  if (own < usual + margin()) return std::nullopt;
  // After a long overload we accept any peer that would end up slightly less busy than we are now.
  // That peer may then be overloaded itself, but it can pass on smaller segments.
  if (overloaded_rounds_ > rounds_until_stuck && own > usual + 3 * margin())
    return own - std::max(margin(), relief / 8);
  // Normally we move a segment only if our load doesn't fall clearly below that of a typical
  // member. The peer may then become as busy as a typical member, or as busy as we will be.
  if (own - relief < usual - 2 * margin()) return std::nullopt;
  return std::max(usual + margin(), own - relief);
}

/// The highest normalized load that a peer may reach while its caches for a new segment are cold.
/// At first the limit is our own load, so that a move never raises the cluster's peak load. The
/// limit rises the longer we stay heavily overloaded.
double offer_maker::cold_cache_limit() const {
  const double usual = cluster_.usual_load();
  const double excess = own_.low_load() / cluster_.capacity() - usual;
  const double factor = excess > usual / 2 ? std::min(1 + overloaded_rounds_ / 60.0, 5.0) : 1;
  return usual + std::max(factor * excess, 2 * margin());
}

/// Chooses the next peer to offer the segment to, or returns null if none is suitable. The
/// peer must not have had this offer yet, and its load relative to its weight must stay within
/// `limit` when the load `share` is added.
offer_maker::peer* offer_maker::choose_target(const ring_table& ring, const planned_offer& planned,
                                              double share, double limit) {
  const ring_node* self = ring.find(name_);
  if (self == nullptr) return nullptr;
  const bool is_move = planned.kind != offer_kind::share;
  const bool displaces = planned.kind == offer_kind::displace;
  // Count, for each zone, the members that will keep serving the segment, so that we can spread
  // the segment over the zones.
  std::map<std::string_view, int> members_by_zone;
  if (const claimed_segment* claim = ring.claim_of(planned.segment)) {
    for (const ring_node* claimant : claim->claimants)
      members_by_zone[claimant->zone] += claimant != self ? 1 : 0;
  }
  members_by_zone[self->zone] += is_move ? 0 : 1;
  for (const peer& each : peers_) {
    if (each.has_accepted && each.last_offered_segment == planned.segment)
      ++members_by_zone[each.zone];
  }

  const auto load_after = [&](const peer& each) {
    return ((displaces ? each.large_load : each.load) + share) / each.capacity;
  };
  // We prefer a peer in the zone where the fewest members serve the segment. Among those, a move
  // prefers our own zone. The lowest load decides the rest.
  const auto preference = [&](const peer& each) {
    return std::tuple(members_by_zone[each.zone], is_move && each.zone != self->zone,
                      load_after(each));
  };
  // A shared segment's load is split equally regardless of weights, so we skip a peer of less
  // weight than ours if its part would be too much for it. A peer whose weight is still ramping up
  // after its start is not skipped, because in a rolling restart there may be no other peers.
  const tracked_segment& tracked = own_.tracked().at(planned.segment);
  const double next_share = tracked.load.value / static_cast<double>(tracked.fan_out + 1);
  const double large_limit =
      std::max(cluster_.usual_load() + margin(), normalized_large_load() - margin());
  const auto lacks_capacity = [&](const peer& each) {
    return each.capacity < cluster_.capacity() && !each.is_warming_up &&
           (each.large_load + next_share) / each.capacity > large_limit;
  };
  // A peer's load peaks just after it takes a segment, while its caches are cold, and we limit that
  // peak too. When we offer to share a segment with several peers, we assume the worst case, in
  // which only this peer accepts and gets `next_share`.
  const bool is_costly = move_cost_.assumed_factor() > 1;
  const double peak_share =
      is_costly ? move_cost_.assumed_factor() * (is_move ? share : next_share) : share;
  const double peak_limit = is_costly   ? cold_cache_limit()
                            : displaces ? cold_cache_limit() + 2 * margin()
                                        : limit;
  peer* best = nullptr;
  for (peer& each : peers_) {
    if (each.last_offered_segment == planned.segment || load_after(each) > limit) continue;
    if ((each.load + peak_share) / each.capacity > peak_limit) continue;
    if (assignment_of(ring, each.name, planned.segment).fan_out != 0) continue;
    if (!is_move && lacks_capacity(each)) continue;
    if (best == nullptr || preference(each) < preference(*best)) best = &each;
  }
  return best;
}

/// Returns the message that offers the planned segment to the next peer. Returns
/// nothing if enough peers have accepted, or if no suitable peer is left.
std::optional<addressed_offer> offer_maker::make_offer(const ring_table& ring,
                                                       const planned_offer& planned) {
  const auto found = own_.tracked().find(planned.segment);
  if (planned.targets_needed == 0 || found == own_.tracked().end() || found->second.is_pinned)
    return std::nullopt;
  const tracked_segment& tracked = found->second;
  const bool is_sharing = planned.kind == offer_kind::share;
  const std::size_t fan_out = is_sharing ? planned.wanted_fan_out : tracked.fan_out;
  const double share = tracked.load.value / static_cast<double>(fan_out);
  auto limit = is_sharing ? sharing_limit(tracked) : moving_limit(planned.kind, tracked);
  peer* const target = limit ? choose_target(ring, planned, share, *limit) : nullptr;
  if (target == nullptr) return std::nullopt;

  // The ring gives a segment to exactly those members that claim it in their member records. So we
  // claim it before the peer does, or else the peer would get the whole segment.
  if (is_sharing) own_.claim(planned.segment);
  // A `displace` offer overloads the peer on purpose, so the normal load limit doesn't apply. We
  // set the limit just above the peer's last known load plus this segment. The peer then rejects
  // the offer if it has taken on other load in the meantime.
  if (planned.kind == offer_kind::displace)
    limit = (target->load + share) / target->capacity + margin();
  // The peer will reject the offer if its load plus the segment's normal load exceeds `limit`. Cold
  // caches add `cold_extra` on top of that at first, so we lower the limit to leave room for it.
  const double cold_extra = (move_cost_.assumed_factor() - 1) * share / target->capacity;
  if (move_cost_.assumed_factor() > 1) limit = std::min(*limit, cold_cache_limit() - cold_extra);
  target->last_offered_segment = planned.segment;
  target->has_accepted = false;
  offer_target_ = static_cast<std::size_t>(target - peers_.data());
  --offers_left_;
  const offer_message offer{planned.segment, fan_out, tracked.load.value,
                            *limit * target->capacity};
  return addressed_offer{target->name, offer};
}

void offer_maker::note_reply(const std::optional<reply_message>& reply) {
  const auto target =
      peers_.begin() + static_cast<std::ptrdiff_t>(*std::exchange(offer_target_, {}));
  if (reply && reply->has_accepted) {
    planned_offer& accepted = planned_offers_.front();
    --accepted.targets_needed;
    if (accepted.kind == offer_kind::share) {
      own_.add_sharer(accepted.segment);
    } else {
      own_.hand_off(accepted.segment, target->name);
    }
  }
  if (!reply || (!reply->accepts_offers && !reply->has_accepted)) {
    peers_.erase(target);
  } else {
    target->load = reply->load;
    target->large_load = reply->large_load;
    target->has_accepted = reply->has_accepted;
  }
}

}  // namespace lifering::balancer_detail
