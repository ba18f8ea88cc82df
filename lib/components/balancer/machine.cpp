#include "balancer/machine.hpp"

#include <algorithm>
#include <functional>
#include <lifering/ring/claims.hpp>
#include <tuple>
#include <utility>

namespace lifering::balancer_detail {
namespace {

/// How many peers we poll for their loads in each balancing round.
constexpr std::size_t peers_polled_per_round = 8;
/// The most offers that we make in one round.
constexpr unsigned offers_per_round = 32;
/// Loads are smoothed by moving averages over about this many rounds.
constexpr unsigned rounds_averaged = 4;

// Thresholds for the load of a segment, which is one of the ring's equal ranges of hashes.

/// A segment's load is measured separately if it exceeds this fraction of our load. That bounds the
/// number of entries in `tracked_`.
constexpr double least_tracked_fraction = 0.001;
/// We move a segment to a peer only if its load is at least this fraction of a typical member's
/// load. Each moved segment must be listed (claimed) in its new member's record, where space is
/// limited.
constexpr double least_claimed_fraction = 0.005;
/// A very busy segment is shared among more and more members, until each member's part of its load
/// is below this fraction of a typical member's load.
constexpr double largest_share_fraction = 0.33;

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
/// As a last resort, a member that is overloaded by one busy segment offloads all its small
/// segments to its peers ("evacuates"). It first waits for a number of rounds between these limits.
/// The wait doubles whenever the busy segment calms down again, so that repeated bursts soon cause
/// no moves.
constexpr unsigned min_evacuation_wait_rounds = 24;
constexpr unsigned max_evacuation_wait_rounds = 384;

// When the measures against an overload are undone.

/// We take back the segments that an evacuation offloaded once we have had room for them for this
/// many rounds.
constexpr unsigned rounds_until_evacuation_ends = 6;
/// A segment that was moved to us goes back to its original owner (we withdraw our claim) after it
/// has had little load for this many rounds. The wait lets us learn whether the load has fallen on
/// all members alike, in which case the segment should stay with us.
constexpr unsigned rounds_until_withdrawal = 4;
/// While the whole cluster is idle, a segment that was moved to us goes back to its original owner
/// only after this many rounds. So the load is still balanced when traffic returns after an outage.
constexpr unsigned idle_rounds_until_withdrawal = 48;
/// A segment that several members share stays shared for this many rounds after its load has
/// fallen. If its requests come in bursts, the next burst is then spread from its first second.
constexpr unsigned shared_rounds_until_withdrawal = 24;

// What happens after a move.

/// After taking over a segment from a peer, we wait this long (and at least two whole rounds) for
/// its requests to reach us. They may be late, because clients learn of the move later than we do,
/// and the application may have to transfer the segment's data first.
constexpr std::chrono::milliseconds arrival_timeout{3000};
/// If a newly accepted segment has this many times the expected load, we assume that its caches are
/// cold.
constexpr double costly_factor = 1.5;
/// If a segment that we have just taken over has more load than expected, we blame cold caches for
/// at least this many rounds. If the load is still high then, we wait twice as long the next time.
constexpr unsigned min_cache_wait_rounds = 48;
/// Just after a move, cold caches multiply a segment's load by some factor, the "move cost". Until
/// some member has measured that factor, we assume this value.
constexpr double unknown_move_cost = 10;
/// We try for this many rounds to move small segments, in order to measure how much extra load a
/// move causes. If no member has a measurement by then, we assume that moves cause none.
constexpr unsigned max_move_cost_test_rounds = 4;
/// Our estimate of the extra load that a move causes may be too high and prevent all moves. So we
/// lower it after this many overloaded rounds in which no member has measured it anew.
constexpr unsigned rounds_until_cost_is_stale = 96;
/// `cache_wait_rounds_` and `evacuation_wait_rounds_` double each time that they prove too short.
/// They are halved again after this many rounds in which neither cold caches nor an evacuation
/// (offloading all small segments) occurred.
constexpr unsigned rounds_until_shorter_waits = 720;

/// Whether one member serves a certain segment according to the ring, and with how many others.
struct assignment {
  /// How many members serve the segment, or 0 if this member is not one of them.
  std::size_t fan_out = 0;
  /// This member's position in the list of the members that serve the segment.
  std::size_t rank = 0;
  /// Whether a pin (a manual assignment of a key) decides who serves the segment.
  bool is_pinned = false;
};

assignment assignment_of(const ring_table& ring, std::string_view name, std::uint32_t segment) {
  if (const claimed_segment* claim = ring.claim_of(segment)) {
    for (std::size_t rank = 0; rank < claim->claimants.size(); ++rank) {
      if (claim->claimants[rank]->name == name)
        return {claim->claimants.size(), rank, claim->pinned};
    }
    return {};
  }
  const ring_node* owner = ring.owner_at(segment << (32 - ring.placement().segment_bits));
  return {owner != nullptr && owner->name == name ? 1u : 0u};
}

/// False for members that serve only keys pinned to them manually (dedicated members), and for
/// joining or draining members, whose weight in the ring is 0.
bool takes_part_in_balancing(const ring_node* node) {
  return node != nullptr && !node->weight.owns_nothing() && !node->claims.dedicated;
}

}  // namespace

void machine::moving_average::add(double sample, double least_jump) {
  const double low = std::min(value, sample), high = std::max(value, sample);
  if (high > 1.75 * low && high - low > least_jump) {
    // The load has changed abruptly, so we discard the old average. This sample still mixes the old
    // and the new load, so we set the count to 0, and the next sample replaces it entirely.
    *this = {sample, 0};
    return;
  }
  samples = std::min(samples + 1, rounds_averaged);
  value += (sample - value) / samples;
}

machine::machine(std::string name, const balancer_options& options, base::rng random)
    : name_(std::move(name)),
      options_(options),
      random_(random),
      cache_wait_rounds_(min_cache_wait_rounds),
      evacuation_wait_rounds_(min_evacuation_wait_rounds) {}

wanted_claims machine::claims() const {
  wanted_claims result{{}, evacuated_load_.has_value()};
  for (const auto& [segment, tracked] : tracked_) {
    if (tracked.is_claimed) result.segments.push_back(segment);
  }
  for (const auto& [segment, target] : handed_off_)
    result.segments.push_back(segment);
  std::ranges::sort(result.segments);
  return result;
}

double machine::high_load() const {
  return std::max(average_load_, latest_load_) +
         std::max(cold_cache_load_, (assumed_move_cost() - 1) * awaited_load());
}

void machine::add_load(double change) {
  average_load_ += change;
  latest_load_ += change;
}

double machine::capacity_of(const ring_node& node) const {
  return node.weight.thousandths() / mean_weight_;
}

bool machine::is_overloaded_by(double tolerances) const {
  return low_load() > (1 + tolerances * options_.tolerance) * fair_load();
}

bool machine::is_stuck() const {
  return overloaded_rounds_ >= rounds_until_stuck && is_overloaded_by(1.5);
}

double machine::awaited_load() const {
  double sum = 0;
  for (const auto& [segment, tracked] : tracked_)
    sum += tracked.arrival && tracked.arrival->costly_rounds == 0 ? tracked.share() : 0;
  return sum;
}

bool machine::is_large(const tracked_segment& tracked) const {
  return tracked.share() >= fair_load() / 10;
}

double machine::large_load() const {
  double sum = 0;
  for (const auto& [segment, tracked] : tracked_)
    sum += is_large(tracked) ? tracked.share() : 0;
  return sum;
}

/// Whether we are still moving small segments as a test, to measure how much extra load a move
/// causes through cold caches. That ends as soon as any member has measured it, or after
/// `max_move_cost_test_rounds` rounds of trying.
bool machine::is_testing_move_cost() const {
  return move_cost_.generation == 0 && move_cost_test_rounds_ <= max_move_cost_test_rounds;
}

double machine::assumed_move_cost() const {
  return is_testing_move_cost() ? unknown_move_cost : move_cost_.factor;
}

// Measuring our own load.

std::optional<question> machine::begin_round(const ring_table& ring,
                                             std::span<const segment_load> loads) {
  offer_target_.reset();
  planned_offers_.clear();
  counted_load_ = 0;
  for (const segment_load& each : loads)
    counted_load_ += each.load;
  const ring_node* self = ring.find(name_);
  if (takes_part_in_balancing(self)) {
    double weights = 0;
    serving_members_ = 0;
    for (const ring_node* node : ring.nodes()) {
      if (!takes_part_in_balancing(node)) continue;
      weights += node->weight.thousandths();
      ++serving_members_;
    }
    mean_weight_ = weights / static_cast<double>(serving_members_);
    capacity_ = capacity_of(*self);
    // When traffic returns after an idle time, the old averages are useless, so we restart them.
    // The segments that were moved to us stay with us.
    if (has_measured() && average_load_ < options_.min_load &&
        counted_load_ > 2 * options_.min_load) {
      rounds_ = untracked_load_.samples = 0;
      for (auto& [segment, tracked] : tracked_)
        tracked.load.samples = 0;
    }
    // Ignore the first round's counts, because we served requests for only a part of that round.
    if (++rounds_ > 1) measure(ring, loads);
  } else {
    rounds_ = overloaded_rounds_ = 0;
    average_load_ = latest_load_ = cold_cache_load_ = 0;
    untracked_load_ = {};
    tracked_.clear();
    evacuated_load_.reset();
  }
  handed_off_.clear();
  return self != nullptr ? poll_peers(ring) : std::nullopt;
}

/// Updates the average load of each segment in `tracked_`, and our total load, with the counts of
/// one round. It also gives up claims (our requests to serve a segment) that are no longer needed,
/// and stops tracking segments that have little load or that we no longer serve.
void machine::measure(const ring_table& ring, std::span<const segment_load> loads) {
  double untracked = 0;
  std::map<std::uint32_t, double> counted;  // The loads of the segments that we track.
  for (const auto& [segment, load] : loads) {
    const auto found = tracked_.find(segment);
    const bool is_arriving = found != tracked_.end() && found->second.arrival;
    if (load <= least_tracked_fraction * counted_load_ && !is_arriving) {
      untracked += load;
    } else if (!handed_off_.contains(segment)) {
      counted[segment] = load;
      // If we begin to track this segment now, its average starts from 0. Its load in earlier
      // rounds is already part of the average `untracked_load_`, and must not be counted twice.
      tracked_.try_emplace(found, segment, tracked_segment{.load = {0, rounds_ - 2}});
    }
  }
  check_arrivals(ring, counted);
  shorten_waits_if_quiet();

  const double scale = std::max(counted_load_, options_.min_load);
  const double least_jump = options_.tolerance * scale;
  untracked_load_.add(untracked, least_jump);
  average_load_ = untracked_load_.value;
  latest_load_ = untracked;
  cold_cache_load_ = 0;
  for (auto at = tracked_.begin(); at != tracked_.end();) {
    tracked_segment& tracked = at->second;
    const assignment assigned = assignment_of(ring, name_, at->first);
    const bool is_assigned = assigned.fan_out != 0;
    double latest = counted[at->first];
    bool is_kept = is_assigned;
    if (tracked.arrival) {
      // We have only just taken over this segment from a peer. Until our own measurement agrees
      // with the load that the peer has stated for it, we use the stated load.
      unsigned& wait = tracked.arrival->claim_wait_rounds;
      is_kept = (is_assigned || wait > 0) && assigned.rank < options_.max_width;
      if (wait > 0) wait = is_assigned ? 0 : wait - 1;
      if (is_assigned) tracked.fan_out = assigned.fan_out;
      if (is_kept && latest > costly_factor * tracked.share())
        cold_cache_load_ += latest - tracked.share();
      latest = tracked.share();
    } else if (is_assigned) {
      // Estimate the segment's whole load: the part that we have measured, times the number of
      // members that share the segment. If that number changed during the round, the old and the
      // new number give a range, and we take the value in it that is nearest to our previous
      // estimate.
      const auto before = static_cast<double>(std::exchange(tracked.fan_out, assigned.fan_out));
      const auto fan_out = static_cast<double>(assigned.fan_out);
      const double whole = std::clamp(tracked.load.value, latest * std::min(before, fan_out),
                                      latest * std::max(before, fan_out));
      tracked.load.add(whole, least_jump * fan_out);
      tracked.is_load_rising =
          tracked.load.samples == 0 || whole > costly_factor * tracked.load.value;
      latest = whole / fan_out;
      tracked.cold_rounds = is_cold(tracked) ? tracked.cold_rounds + 1 : 0;
      if (!is_paused() && should_withdraw(tracked, assigned.rank)) tracked.is_claimed = false;
      if (!tracked.is_claimed)
        is_kept = tracked.fan_out == 1 && tracked.share() > least_tracked_fraction * scale / 8;
    }
    tracked.is_pinned = assigned.is_pinned;
    tracked.greatest_fan_out = std::max(tracked.greatest_fan_out, tracked.fan_out);
    if (is_kept) {
      average_load_ += tracked.share();
      latest_load_ += latest;
    }
    at = is_kept ? std::next(at) : tracked_.erase(at);
  }
}

/// For each segment that we have just taken over, compares the load that we measure with the load
/// that the previous member has stated.
///   - If we measure far less, requests may not be reaching us, so we give the segment back.
///   - If we measure far more, our caches are probably cold, so we keep using the stated load for a
///     while. Passing the segment on would only cause cold caches on another member.
void machine::check_arrivals(const ring_table& ring,
                             const std::map<std::uint32_t, double>& counted) {
  if (usual_load_ == 0) return;
  // A new segment's load counts as missing if we measure less than this fraction of the expected
  // load. If our other segments bring little load too, we are probably broken, and use 40 %.
  // Otherwise we use 15 %, because requests may just be cheaper here than on the previous member.
  const double missing_below = proven_relative_load() < 0.5 ? 0.4 : 0.15;
  const auto max_low_rounds = std::max<std::int64_t>(2, arrival_timeout / options_.interval);
  double arrived = 0, arrived_cost = 0, missing = 0;
  bool load_stayed_high = false;
  for (auto next = tracked_.begin(); next != tracked_.end();) {
    const auto at = next++;
    tracked_segment& tracked = at->second;
    // Skip the round in which the segment came to us, since we served it for only a part of that
    // round.
    if (!tracked.arrival || tracked.arrival->claim_wait_rounds > 0) continue;
    const auto fan_out = static_cast<double>(assignment_of(ring, name_, at->first).fan_out);
    if (fan_out == 0) continue;
    const double load = counted.contains(at->first) ? counted.at(at->first) : 0;
    // `share` is our part of the segment's load with the members that share it now, and
    // tracked.share() is our part as of the last round. We expect a load between the two.
    const double share = tracked.load.value / fan_out;
    const double max_share = std::max(share, tracked.share());
    const bool has_arrived_before = tracked.arrival->costly_rounds > 0;
    if (!has_arrived_before && load < missing_below * std::min(share, tracked.share())) {
      if (++tracked.arrival->low_rounds < max_low_rounds) continue;
      missing += share;
      tracked_.erase(at);
      continue;
    }
    if (!has_arrived_before) {
      arrived += share;
      arrived_cost += load * share / max_share;
    }
    const bool is_costly = load > costly_factor * max_share;
    if (is_costly && ++tracked.arrival->costly_rounds <= cache_wait_rounds_) continue;
    load_stayed_high = load_stayed_high || is_costly;
    tracked.arrival.reset();
  }
  if (load_stayed_high) {
    // A new segment's load has stayed high for longer than we allow for cold caches. There are two
    // possible causes, and we react to both:
    //   - Its traffic has really grown. So we reset our estimate of a move's extra load to none.
    //   - Its caches warm slowly. So we wait twice as long the next time.
    move_cost_ = {move_cost_.generation + 1, 1};
    cache_wait_rounds_ = std::min(2 * cache_wait_rounds_, 64 * min_cache_wait_rounds);
  }
  // Record by what factor the new segments' load exceeded the expected load. An excess below 3 % of
  // our ideal load may be chance, so it counts as none.
  const bool is_significant = arrived_cost - arrived > 0.03 * fair_load();
  if (arrived > 0) note_move_cost(is_significant ? arrived_cost / arrived : 1);
  backoff_.end_round(arrived / fair_load(), missing / fair_load());
}

/// Updates our estimate of the factor by which a segment's load rises just after a move, given one
/// measured `factor`. A higher measurement is adopted immediately, and a lower one is averaged with
/// the old estimate. A result below 2.5 becomes 1 (no rise), since chance or a slower machine could
/// explain it.
void machine::note_move_cost(double factor) {
  factor = std::max(factor, (factor + move_cost_.factor) / 2);
  move_cost_ = {move_cost_.generation + 1,
                factor < 2.5 ? 1 : std::min(factor, move_cost::max_factor)};
}

/// Lowers our estimate of the extra load that a move causes, if it is old and we have long been
/// overloaded. The estimate may be too high, because a segment had a burst of requests just after
/// its move. A high estimate can prevent all moves, and without moves it is never measured again.
void machine::decay_stale_move_cost() {
  if (std::exchange(seen_cost_generation_, move_cost_.generation) != move_cost_.generation)
    stale_cost_rounds_ = 0;
  if (overloaded_rounds_ == 0 || move_cost_.factor == 1) return;
  if (++stale_cost_rounds_ >= rounds_until_cost_is_stale) note_move_cost(1);
}

/// Halves `cache_wait_rounds_` and `evacuation_wait_rounds_` after a long time in which we neither
/// had cold caches nor offloaded our small segments. Other code only ever doubles these waits, so
/// over the months they would otherwise reach their maximum.
void machine::shorten_waits_if_quiet() {
  const bool has_cold_cache = std::ranges::any_of(tracked_, [](const auto& each) {
    return each.second.arrival && each.second.arrival->costly_rounds > 0;
  });
  uneventful_rounds_ = has_cold_cache || evacuated_load_ ? 0 : uneventful_rounds_ + 1;
  if (uneventful_rounds_ < rounds_until_shorter_waits) return;
  uneventful_rounds_ = 0;
  cache_wait_rounds_ = std::max(cache_wait_rounds_ / 2, min_cache_wait_rounds);
  evacuation_wait_rounds_ = std::max(evacuation_wait_rounds_ / 2, min_evacuation_wait_rounds);
}

/// Whether the segment has so little load that its original owner could have it back or, if it is
/// shared, that one member fewer would do. The thresholds are half of those for moving or sharing a
/// segment, so that it doesn't go back and forth.
bool machine::is_cold(const tracked_segment& tracked) const {
  if (tracked.fan_out == 1) return tracked.load.value < least_claimed_fraction / 2 * usual_load_;
  const double share_without_one = tracked.load.value / static_cast<double>(tracked.fan_out - 1);
  return share_without_one < largest_share_fraction / 2 * usual_load_;
}

/// Whether we should withdraw our claim, that is, stop requesting this segment. We do so if
/// too many members share the segment, or if it has long had little load. In the second case only
/// the last of its members withdraws, so that they don't all withdraw together. `rank` is our
/// position among them.
bool machine::should_withdraw(const tracked_segment& tracked, std::size_t rank) const {
  const bool is_idle = counted_load_ < options_.min_load && usual_load_ < 2 * options_.min_load;
  const unsigned wait = is_idle               ? idle_rounds_until_withdrawal
                        : tracked.fan_out > 1 ? shared_rounds_until_withdrawal
                                              : rounds_until_withdrawal;
  return rank >= options_.max_width || (rank == tracked.fan_out - 1 && tracked.cold_rounds >= wait);
}

// Learning the loads of our peers.

/// Returns a query that polls the next few peers for their loads. We go through all peers in a
/// random order, so that we hear from each one regularly.
std::optional<question> machine::poll_peers(const ring_table& ring) {
  std::erase_if(peer_loads_, [&](const auto& each) { return ring.find(each.first) == nullptr; });
  if (unpolled_peers_.size() < peers_polled_per_round) {
    const std::vector<std::string> overdue = std::exchange(unpolled_peers_, {});
    for (const ring_node* node : ring.nodes()) {
      if (!node->weight.owns_nothing() && node->name != name_ &&
          std::ranges::count(overdue, node->name) == 0) {
        unpolled_peers_.push_back(node->name);
      }
    }
    random_.shuffle(std::span(unpolled_peers_));
    unpolled_peers_.insert(unpolled_peers_.end(), overdue.begin(), overdue.end());
  }
  question poll{std::string(topic)};
  while (poll.to.size() < peers_polled_per_round && !unpolled_peers_.empty()) {
    poll.to.push_back(std::move(unpolled_peers_.back()));
    unpolled_peers_.pop_back();
  }
  if (poll.to.empty()) return std::nullopt;
  return poll;
}

question machine::make_pause_query(std::vector<std::string> peers) {
  random_.shuffle(std::span(peers));
  peers.resize(std::min(peers.size(), peers_polled_per_round));
  return {std::string(topic), "", std::move(peers)};
}

bool machine::learn_pause_command(const query_result& replies) {
  bool has_learned = false;
  for (const auto& [name, payload] : replies.responses) {
    const auto reply = decode_reply(payload);
    if (!reply) continue;
    pause_ = std::max(pause_, reply->pause);
    has_learned = true;
  }
  return has_learned;
}

/// Processes the loads that peers have reported. Fills `peers_` with the peers that are willing to
/// take over segments, and updates `usual_load_`, our estimate of a typical member's load.
void machine::learn_loads(const ring_table& ring, const query_result& replies) {
  peers_.clear();
  std::vector<double> normalized_loads;
  for (const auto& [name, payload] : replies.responses) {
    const auto reply = decode_reply(payload);
    const ring_node* node = ring.find(name);
    if (!reply || node == nullptr) continue;
    peer_loads_[name] = reply->load;
    move_cost_ = std::max(move_cost_, reply->cost);
    if (!takes_part_in_balancing(node)) continue;
    if (reply->is_representative) normalized_loads.push_back(reply->load / capacity_of(*node));
    if (reply->accepts_offers)
      peers_.push_back({name, node->zone, capacity_of(*node), reply->load, reply->large_load,
                        reply->is_warming_up});
  }
  if (normalized_loads.empty() || !has_measured()) return peers_.clear();

  // We estimate a typical member's load as the mean of these loads. Each is capped at twice the
  // median, so that one hot member doesn't distort it. The result is at least our own load divided
  // by the number of members, since the true mean can't be lower.
  if (backoff_.rejecting_rounds() == 0) normalized_loads.push_back(average_load_ / capacity_);
  std::ranges::sort(normalized_loads);
  double sum = 0;
  for (const double load : normalized_loads)
    sum += std::min(load, 2 * normalized_loads[normalized_loads.size() / 2]);
  const double mean =
      std::max({sum / static_cast<double>(normalized_loads.size()), options_.min_load,
                average_load_ / static_cast<double>(serving_members_)});
  // From round to round `mean` varies by a few per cent, so we smooth it. If it changes by a factor
  // of more than 1.5, the whole cluster's load has changed, and we adopt the new value immediately.
  const bool has_jumped = mean > 1.5 * usual_load_ || usual_load_ > 1.5 * mean;
  usual_load_ += (mean - usual_load_) / (has_jumped ? 1 : rounds_averaged);
}

// Planning a round.

std::optional<question> machine::resume(const ring_table& ring, const query_result& replies) {
  if (offer_target_) {
    note_offer_reply(replies);
  } else {
    learn_pause_command(replies);
    learn_loads(ring, replies);
    if (!peers_.empty() && !is_paused()) plan(ring);
    if (!planned_offers_.empty() && is_testing_move_cost()) ++move_cost_test_rounds_;
  }
  while (!planned_offers_.empty() && offers_left_ > 0 && !is_paused()) {
    if (auto offer = make_offer(ring, planned_offers_.front())) return offer;
    planned_offers_.pop_front();
  }
  return std::nullopt;
}

/// Decides which of our segments we offer to peers in this round. The longer we are overloaded,
/// the more disruptive are our measures:
///   1. A very busy segment is shared with more members immediately, even without an overload.
///   2. After a short overload, segments are moved to peers that have room for them.
///   3. If that doesn't help, we give up a large segment although no peer has room for it.
///   4. If a very busy segment can't be shared or moved for minutes, we offload all small ones.
void machine::plan(const ring_table& ring) {
  offers_left_ = offers_per_round;
  const bool has_enough_load = low_load() >= options_.min_load;
  overloaded_rounds_ = has_enough_load && is_overloaded_by(1) ? overloaded_rounds_ + 1 : 0;
  decay_stale_move_cost();
  // update_evacuation() may offload all our small segments. It runs before the planning below, so
  // that we don't offer peers a segment that we no longer have.
  update_evacuation(ring);
  if (!has_enough_load) return;

  const std::vector<std::uint32_t> segments = segments_worth_a_claim();
  plan_sharing(ring, segments);
  plan_moves(segments);
  if (is_stuck()) shed_one_segment(ring, segments);
}

/// Our segments that have enough load to be worth moving to a peer or sharing with one. They are
/// sorted by the load that they put on us, the highest first.
std::vector<std::uint32_t> machine::segments_worth_a_claim() const {
  std::vector<std::uint32_t> segments;
  for (const auto& [segment, tracked] : tracked_) {
    if (tracked.share() >= least_claimed_fraction * fair_load()) segments.push_back(segment);
  }
  std::ranges::sort(segments, std::greater{}, [this](std::uint32_t segment) {
    return std::pair(tracked_.at(segment).share(), segment);
  });
  return segments;
}

/// For each segment that puts too much load on each of its members, plans offers to share it with
/// further peers.
void machine::plan_sharing(const ring_table& ring, std::span<const std::uint32_t> segments) {
  const std::size_t fan_out_limit = std::min<std::size_t>(options_.max_width, serving_members_);
  const double max_share = largest_share_fraction * usual_load_;
  for (const std::uint32_t segment : segments) {
    const tracked_segment& tracked = tracked_.at(segment);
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
/// needed, because target_limit() cancels the remaining ones once our load is low enough.
void machine::plan_moves(std::span<const std::uint32_t> segments) {
  // Wait until the overload has lasted for some rounds. If we don't know yet how much extra load a
  // move causes, we begin one round earlier with test moves, which measure that.
  if (overloaded_rounds_ < (is_testing_move_cost() ? 1 : rounds_until_offers)) return;
  // Segments with very little load are moved only as test moves, or if the overload lasts and moves
  // cause no extra load. Many such segments must move to make a difference, and if each one then
  // had cold caches, the overload would only last longer.
  const bool is_lasting = is_stuck() || overloaded_rounds_ >= rounds_until_small_moves;
  const bool moves_small = is_testing_move_cost() || (is_lasting && move_cost_.factor == 1);
  const double least_share = moves_small ? 0 : 4 * least_claimed_fraction * fair_load();
  for (const std::uint32_t segment : segments) {
    if (tracked_.at(segment).share() >= least_share)
      planned_offers_.push_back({offer_kind::move, segment});
  }
}

/// Gets rid of one of our busiest segments although no peer has room for it. This is for a long
/// overload, in which our few busy segments may be too much for us even without all the others.
void machine::shed_one_segment(const ring_table& ring, std::span<const std::uint32_t> segments) {
  // First choice: stop serving a segment that we share with members of greater weight, who then
  // split our part among themselves. Our load drops immediately, so we cancel the moves that we had
  // planned for this round.
  for (const std::uint32_t segment : segments) {
    if (!should_stop_sharing(ring, segment)) continue;
    add_load(-tracked_.at(segment).share());
    tracked_.erase(segment);
    overloaded_rounds_ = rounds_until_offers;
    return planned_offers_.clear();
  }
  // Second choice: offer a peer a large segment even though that overloads the peer, which
  // will then pass on small segments of its own. We begin with the smallest of our large segments,
  // because moving it disrupts the least.
  for (auto segment = segments.rbegin(); segment != segments.rend(); ++segment) {
    const tracked_segment& tracked = tracked_.at(*segment);
    if (is_large(tracked) && tracked.fan_out >= options_.max_width)
      planned_offers_.push_back({offer_kind::displace, *segment});
  }
}

/// Whether we should stop serving a segment that we share with other members. Its load is split
/// equally among them regardless of their weights, so our part may be too much for us while members
/// of greater weight have room for it.
bool machine::should_stop_sharing(const ring_table& ring, std::uint32_t segment) const {
  const claimed_segment* claim = ring.claim_of(segment);
  const tracked_segment& tracked = tracked_.at(segment);
  const double limit = normalized_large_load() - margin();
  if (claim == nullptr || tracked.fan_out < 2 || claim->claimants.size() != tracked.fan_out ||
      tracked.arrival || is_warming_up_ || limit < usual_load_ + margin()) {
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
    if (capacity_of(*claimant) < capacity_ || after / capacity_of(*claimant) > limit) return false;
    any_has_more_weight = any_has_more_weight || capacity_of(*claimant) > capacity_;
  }
  return any_has_more_weight;
}

double machine::busiest_peer_normalized_load(const ring_table& ring) const {
  double busiest = 0;
  for (const auto& [name, load] : peer_loads_) {
    const ring_node* node = ring.find(name);
    if (takes_part_in_balancing(node)) busiest = std::max(busiest, load / capacity_of(*node));
  }
  return busiest;
}

/// Begins or ends an evacuation, in which we offload all our small segments to make room for a
/// very busy one. That raises the load of all peers, and could start a chain of evacuations. So
/// only the busiest member may evacuate, and only one member at a time.
void machine::update_evacuation(const ring_table& ring) {
  unsigned hot_rounds = 0;
  for (auto& [segment, tracked] : tracked_) {
    // A segment is a reason to evacuate if it takes over a third of our ideal load and may not be
    // shared any further. One that all members share doesn't count, since it loads them all alike.
    const bool is_hot = tracked.share() > fair_load() / 3 && tracked.fan_out < serving_members_ &&
                        (tracked.is_pinned || tracked.fan_out >= options_.max_width);
    tracked.hot_rounds = is_hot ? tracked.hot_rounds + 1 : 0;
    hot_rounds = std::max(hot_rounds, tracked.hot_rounds);
  }
  const auto other = std::ranges::find_if(ring.nodes(), [this](const ring_node* node) {
    return takes_part_in_balancing(node) && node->claims.claims_only && node->name != name_;
  });
  const bool other_evacuates = other != ring.nodes().end();
  const double busiest_peer = busiest_peer_normalized_load(ring) * capacity_;
  if (!evacuated_load_) {
    if (options_.may_shed && move_cost_.factor == 1 && !other_evacuates &&
        hot_rounds >= evacuation_wait_rounds_ && is_stuck() && low_load() > busiest_peer) {
      evacuate();
    }
    return;
  }
  // We have room to take our small segments back if the very busy segment has calmed down, or if
  // with them we would be neither overloaded nor the busiest member.
  const double load_after = large_load() + *evacuated_load_ * fair_load();
  const bool has_room = hot_rounds == 0 || load_after < std::max(fair_load(), busiest_peer);
  rounds_with_room_ = has_room ? rounds_with_room_ + 1 : 0;
  // Only one member at a time should offload its small segments, but two may have begun at the
  // same moment or during a network partition. The one whose name sorts later then stops.
  if (other_evacuates && (*other)->name < name_) {
    evacuated_load_.reset();
  } else if (rounds_with_room_ >= rounds_until_evacuation_ends) {
    evacuated_load_.reset();
    if (hot_rounds == 0)
      evacuation_wait_rounds_ = std::min(2 * evacuation_wait_rounds_, max_evacuation_wait_rounds);
  }
}

/// Offloads all our small segments in one step: we list (claim) our large segments in our member
/// record, and tell the ring to give us no others. Moving the small ones singly would not work,
/// because each needs an entry in a peer's record, and those entries are limited.
void machine::evacuate() {
  std::size_t claimed = claims().segments.size();
  double evacuated = std::exchange(untracked_load_, {}).value;
  for (auto at = tracked_.begin(); at != tracked_.end();) {
    tracked_segment& tracked = at->second;
    if (!tracked.is_claimed && !tracked.is_pinned && is_large(tracked) &&
        claimed < max_claimed_segments) {
      tracked.is_claimed = true;
      ++claimed;
    }
    const bool is_kept = tracked.is_claimed || tracked.is_pinned;
    if (!is_kept) evacuated += tracked.share();
    at = is_kept ? std::next(at) : tracked_.erase(at);
  }
  add_load(-evacuated);
  evacuated_load_ = evacuated / fair_load();
  rounds_with_room_ = 0;
}

// Making offers, which ask a peer to take over or to share one of our segments.

/// The highest load, relative to its weight, that a peer may have after accepting this segment from
/// us. Returns nothing if we should not offer the segment, for example because earlier moves have
/// already lowered our load enough.
std::optional<double> machine::target_limit(offer_kind kind, const tracked_segment& tracked) const {
  const double own = low_load() / capacity_, relief = tracked.share() / capacity_;
  if (kind == offer_kind::share) {
    if (!tracked.is_claimed && claims().segments.size() >= max_claimed_segments)
      return std::nullopt;
    // Normally a peer must have room for its part of a shared segment. We allow it to become
    // overloaded for a while in three cases:
    //   - We are overloaded ourselves.
    //   - Our part of the segment is more than twice `max_share`.
    //   - Our part exceeds `max_share` and the segment has lost members, as in a rolling restart.
    // `max_share` also grows with our own load, since `usual_load_` lags behind a cluster-wide
    // rise.
    const double max_share =
        largest_share_fraction * std::max(usual_load_, high_load() / capacity_);
    const bool has_lost_members = tracked.fan_out < tracked.greatest_fan_out;
    const bool is_urgent = tracked.share() > (has_lost_members ? 1 : 2) * max_share;
    if (overloaded_rounds_ == 0 && !is_urgent) return usual_load_ + 2 * margin();
    return std::max(own, usual_load_) + std::max(relief, is_urgent ? tracked.share() : 0);
  }
  // Don't move a segment that we have only just taken over, or whose load is rising. We could state
  // too low a load for it, and the peer would then blame the difference on its cold caches.
  if (tracked.arrival || tracked.is_load_rising) return std::nullopt;
  if (kind == offer_kind::displace) {
    if (normalized_large_load() < usual_load_ + 3 * margin()) return std::nullopt;
    return normalized_large_load() - margin();
  }
  if (own < usual_load_ + margin()) return std::nullopt;
  // After a long overload we accept any peer that would end up slightly less busy than we are now.
  // That peer may then be overloaded itself, but it can pass on smaller segments.
  if (overloaded_rounds_ > rounds_until_stuck && own > usual_load_ + 3 * margin())
    return own - std::max(margin(), relief / 8);
  // Normally we move a segment only if our load doesn't fall clearly below that of a typical
  // member. The peer may then become as busy as a typical member, or as busy as we will be.
  if (own - relief < usual_load_ - 2 * margin()) return std::nullopt;
  return std::max(usual_load_ + margin(), own - relief);
}

/// The highest load, relative to its weight, that a peer may reach while its caches for a new
/// segment are cold. At first the limit is our own load, so that a move never raises the cluster's
/// peak load. The limit rises the longer we stay heavily overloaded.
double machine::cold_cache_limit() const {
  const double excess = low_load() / capacity_ - usual_load_;
  const double factor = excess > usual_load_ / 2 ? std::min(1 + overloaded_rounds_ / 60.0, 5.0) : 1;
  return usual_load_ + std::max(factor * excess, 2 * margin());
}

/// Chooses the next peer to offer the segment to, or returns null if none is suitable. The
/// peer must not have had this offer yet, and its load relative to its weight must stay within
/// `limit` when the load `share` is added.
machine::peer* machine::choose_target(const ring_table& ring, const planned_offer& planned,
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
  const tracked_segment& tracked = tracked_.at(planned.segment);
  const double next_share = tracked.load.value / static_cast<double>(tracked.fan_out + 1);
  const double large_limit = std::max(usual_load_ + margin(), normalized_large_load() - margin());
  const auto lacks_capacity = [&](const peer& each) {
    return each.capacity < capacity_ && !each.is_warming_up &&
           (each.large_load + next_share) / each.capacity > large_limit;
  };
  // A peer's load peaks just after it takes a segment, while its caches are cold, and we limit that
  // peak too. When we offer to share a segment with several peers, we assume the worst case, in
  // which only this peer accepts and gets `next_share`.
  const bool is_costly = assumed_move_cost() > 1;
  const double peak_share =
      is_costly ? assumed_move_cost() * (is_move ? share : next_share) : share;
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
std::optional<question> machine::make_offer(const ring_table& ring, const planned_offer& planned) {
  const auto found = tracked_.find(planned.segment);
  if (planned.targets_needed == 0 || found == tracked_.end() || found->second.is_pinned)
    return std::nullopt;
  tracked_segment& tracked = found->second;
  const bool is_sharing = planned.kind == offer_kind::share;
  const std::size_t fan_out = is_sharing ? planned.wanted_fan_out : tracked.fan_out;
  const double share = tracked.load.value / static_cast<double>(fan_out);
  auto limit = target_limit(planned.kind, tracked);
  peer* const target = limit ? choose_target(ring, planned, share, *limit) : nullptr;
  if (target == nullptr) return std::nullopt;

  // The ring gives a segment to exactly those members that claim it in their member records. So we
  // claim it before the peer does, or else the peer would get the whole segment.
  if (is_sharing) tracked.is_claimed = true;
  // A `displace` offer overloads the peer on purpose, so the normal load limit doesn't apply. We
  // set the limit just above the peer's last known load plus this segment. The peer then rejects
  // the offer if it has taken on other load in the meantime.
  if (planned.kind == offer_kind::displace)
    limit = (target->load + share) / target->capacity + margin();
  // The peer will reject the offer if its load plus the segment's normal load exceeds `limit`. Cold
  // caches add `cold_extra` on top of that at first, so we lower the limit to leave room for it.
  const double cold_extra = (assumed_move_cost() - 1) * share / target->capacity;
  if (assumed_move_cost() > 1) limit = std::min(*limit, cold_cache_limit() - cold_extra);
  target->last_offered_segment = planned.segment;
  target->has_accepted = false;
  offer_target_ = static_cast<std::size_t>(target - peers_.data());
  --offers_left_;
  const offer_message offer{planned.segment, fan_out, tracked.load.value,
                            *limit * target->capacity};
  return question{std::string(topic), encode(offer), {target->name}};
}

void machine::note_offer_reply(const query_result& replies) {
  const auto target =
      peers_.begin() + static_cast<std::ptrdiff_t>(*std::exchange(offer_target_, {}));
  const auto found = replies.responses.find(target->name);
  const auto reply = found != replies.responses.end() ? decode_reply(found->second) : std::nullopt;
  if (reply && reply->has_accepted) {
    planned_offer& accepted = planned_offers_.front();
    tracked_segment& tracked = tracked_.at(accepted.segment);
    --accepted.targets_needed;
    add_load(-tracked.share());
    if (accepted.kind == offer_kind::share) {
      ++tracked.fan_out;
      add_load(tracked.share());
    } else {
      // We keep claiming the segment in our member record until the ring shows the peer's claim. If
      // no member claimed it for a moment, the segment would briefly return to its original owner.
      if (tracked.is_claimed) handed_off_[accepted.segment] = target->name;
      tracked_.erase(accepted.segment);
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

void machine::ring_changed(const ring_table& ring) {
  std::erase_if(handed_off_, [&](const auto& each) {
    return assignment_of(ring, each.second, each.first).fan_out != 0;
  });
}

// Accepting offers, in which a peer asks us to take over or to share one of its segments.

bool machine::accepts_offers() const {
  // Each segment that we accept must be listed (claimed) in our member record, which has room for
  // `max_claimed_segments`. While we await a peer's response to our own offer, we keep one
  // entry free as a precaution, since sharing one of our segments needs an entry too.
  return has_measured() && !is_paused() && !declines_keys_ && backoff_.rejecting_rounds() == 0 &&
         claims().segments.size() + (offer_target_ ? 1U : 0U) < max_claimed_segments;
}

/// Whether we may accept another segment with the load `share`, although requests for segments that
/// we accepted earlier have not reached us yet. If hardly any requests reach us at all, we may be
/// broken, so we accept only one segment at a time, or up to a fifth of our ideal load.
bool machine::may_accept_more(double share) const {
  if (usual_load_ == 0) return false;
  const double before = awaited_load(), awaited = (before + share) / fair_load();
  return backoff_.allows(awaited) && (before == 0 || awaited < 0.2 || proven_relative_load() > 0.2);
}

std::optional<std::string> machine::handle_query(const ring_table& ring, std::string_view from,
                                                 std::string_view payload) {
  if (payload.empty()) return make_reply(load(), false);
  const auto offer = decode_offer(payload);
  if (!offer || offer->segment >= ring.points()) return std::nullopt;

  const assignment source = assignment_of(ring, from, offer->segment);
  const bool is_valid =
      source.fan_out != 0 && !source.is_pinned &&
      std::max<std::uint64_t>(source.fan_out, offer->fan_out) <= options_.max_width;
  const bool is_new = assignment_of(ring, name_, offer->segment).fan_out == 0 &&
                      !tracked_.contains(offer->segment) && !handed_off_.contains(offer->segment);
  // The sender chose us by a load that we reported earlier, so we check its limit again with our
  // current load. Otherwise many members could all move segments to the same idle member
  // simultaneously.
  const double share = offer->load / static_cast<double>(offer->fan_out);
  const bool has_room = high_load() + share <= offer->limit && may_accept_more(share);
  const bool accepts = accepts_offers() && takes_part_in_balancing(ring.find(name_)) && is_valid &&
                       is_new && has_room;
  if (accepts) {
    tracked_[offer->segment] = {.load = {offer->load, rounds_averaged},
                                .fan_out = static_cast<std::size_t>(offer->fan_out),
                                .is_claimed = true,
                                .arrival = pending_arrival{}};
    add_load(share);
    ++accepted_offers_;
    // If the new segment has overloaded us heavily, we need not wait to see whether the overload is
    // a brief spike. So we advance `overloaded_rounds_`, to begin moving segments away sooner.
    if (is_overloaded_by(3))
      overloaded_rounds_ = std::max(overloaded_rounds_, rounds_until_stuck - 2);
  }
  return make_reply(high_load(), accepts);
}

std::string machine::make_reply(double load, bool has_accepted) const {
  // While we reject segments because their requests did not reach us, we may be broken and have
  // almost no load. Peers must then leave our load out of their average, or they would all consider
  // themselves overloaded.
  const bool is_representative =
      has_measured() && !declines_keys_ && backoff_.rejecting_rounds() == 0;
  return encode(reply_message{load, is_representative, accepts_offers(), has_accepted, large_load(),
                              pause_, move_cost_, is_warming_up_});
}

}  // namespace lifering::balancer_detail
