#include "balancer/machine.hpp"

#include <algorithm>
#include <functional>
#include <lifering/ring/claims.hpp>
#include <tuple>
#include <utility>

namespace lifering::balancer_detail {
namespace {

constexpr std::size_t peers_polled_per_round = 8;
constexpr unsigned offers_per_round = 32;
/// Loads are smoothed by moving averages over about this many rounds.
constexpr unsigned rounds_averaged = 4;

// Sizes of segments.

/// A segment's load is measured separately if it exceeds this fraction of our load. That bounds the
/// number of entries in `tracked_`.
constexpr double least_tracked_fraction = 0.001;
/// A segment is worth moving by a claim if its load is at least this fraction of a typical
/// member's.
constexpr double least_claimed_fraction = 0.005;
/// A hot segment is spread over more members until each one's part of its load is below this
/// fraction of a typical member's load.
constexpr double largest_share_fraction = 0.33;

// How the response to an overload escalates.

/// We offer segments to peers after this many overloaded rounds. One round doesn't suffice, because
/// it may be a brief spike, or may have seen only the start of a rise in load.
constexpr unsigned rounds_until_offers = 2;
/// If we are well overloaded after this many rounds, ordinary offers have failed.
constexpr unsigned rounds_until_stuck = 4;
/// After this many overloaded rounds we also offer segments with little load. They come last,
/// because many of them must move to make a difference.
constexpr unsigned rounds_until_small_moves = 7;
/// As a last resort, a member with a hot segment gives all its small segments away ("evacuates").
/// It first waits until the segment has been too hot for this many rounds. The wait doubles each
/// time that such a segment cools down, so a tenant with repeated bursts soon causes no more moves.
constexpr unsigned evacuation_wait_rounds_min = 24;
constexpr unsigned evacuation_wait_rounds_max = 384;

// When the measures against an overload are undone.

/// We take back the segments that an evacuation gave away once we have had room for them for this
/// many rounds.
constexpr unsigned rounds_until_evacuation_ends = 6;
/// We withdraw our claim on a segment that has had little load for this many rounds. In that time
/// we learn whether the loads of all members have fallen, in which case the claim is still useful.
constexpr unsigned rounds_until_withdrawal = 4;
/// The wait before a withdrawal while the cluster is idle. It is long, so that the balance is still
/// there when the traffic returns from an outage.
constexpr unsigned idle_rounds_until_withdrawal = 48;
/// A shared segment that has cooled down stays shared for this many rounds. If its tenant comes in
/// bursts, the next burst is then spread from its first second.
constexpr unsigned shared_rounds_until_withdrawal = 24;

// What happens after a move.

/// How long we wait for the requests of a segment that we have accepted (but at least two whole
/// rounds). They may be late, since clients learn of a move after us, and a tenant's state may have
/// to be handed over.
constexpr std::chrono::milliseconds arrival_timeout{3000};
/// If a newly accepted segment has this many times the expected load, we assume that its caches are
/// cold.
constexpr double costly_factor = 1.5;
/// For this many rounds we attribute a new segment's extra load to cold caches. If the load is
/// still high afterwards, the next such wait is twice as long.
constexpr unsigned cache_wait_rounds_min = 48;
/// Just after a move, cold caches multiply a segment's load by some factor, the "move cost". Until
/// some member has measured that factor, we assume this value.
constexpr double unknown_move_cost = 10;
/// If we have made offers for this many rounds and no member has measured the cost of a move, we
/// assume that moves cost nothing.
constexpr unsigned move_cost_test_rounds_max = 4;
/// If we have been overloaded for this many rounds since any member last measured the cost of a
/// move, we lower our estimate of that cost.
constexpr unsigned rounds_until_cost_is_stale = 96;
/// After this many rounds without a cold cache or an evacuation, `cache_wait_rounds_` and
/// `evacuation_wait_rounds_`, which may have been doubled, are halved.
constexpr unsigned rounds_until_shorter_waits = 720;

/// Whether and how a ring assigns one segment to one member.
struct assignment {
  std::size_t fan_out = 0;  ///< The number of assignees, or 0 if the member is not one of them.
  std::size_t rank = 0;     ///< The member's position among the assignees.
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
  const ring_node* owner = ring.owner_at(segment << (32 - ring.placement().segments));
  return {owner != nullptr && owner->name == name ? 1u : 0u};
}

/// False for dedicated members, and for joining or draining ones, whose weight in the ring is 0.
bool takes_part_in_balancing(const ring_node* node) {
  return node != nullptr && !node->weight.owns_nothing() && !node->claims.dedicated;
}

}  // namespace

void machine::moving_average::add(double sample, double least_jump) {
  const double low = std::min(value, sample), high = std::max(value, sample);
  if (high > 1.75 * low && high - low > least_jump) {
    // The load has changed abruptly during this round, so this sample mixes the old and the new
    // load. With a count of 0 samples, the next sample replaces it entirely.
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
      cache_wait_rounds_(cache_wait_rounds_min),
      evacuation_wait_rounds_(evacuation_wait_rounds_min) {}

void machine::change_ring(std::uint32_t max_fan_out) {
  options_.max_width = max_fan_out;
  machine fresh(name_, options_, random_);
  fresh.is_paused_locally_ = is_paused_locally_;
  fresh.pause_ = pause_;
  fresh.accepted_offers_ = accepted_offers_;
  *this = std::move(fresh);
}

wanted_claims machine::claims() const {
  wanted_claims result{{}, evacuated_load_.has_value()};
  for (const auto& [segment, tracked] : tracked_) {
    if (tracked.is_claimed) result.segments.push_back(segment);
  }
  for (const auto& [segment, target] : handed_over_)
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

/// Whether no member has measured the cost of a move yet, so that we find it out with small
/// segments.
bool machine::is_testing_move_cost() const {
  return move_cost_.generation == 0 && move_cost_test_rounds_ <= move_cost_test_rounds_max;
}

double machine::assumed_move_cost() const {
  return is_testing_move_cost() ? unknown_move_cost : move_cost_.factor;
}

// Measuring our own load.

std::optional<question> machine::begin_round(const ring_table& ring,
                                             std::span<const segment_load> loads) {
  asked_peer_.reset();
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
    // When traffic returns after an idle time, we measure anew as after a start, but keep our
    // claims.
    if (has_measured() && average_load_ < options_.least_load &&
        counted_load_ > 2 * options_.least_load) {
      rounds_ = untracked_load_.samples = 0;
      for (auto& [segment, tracked] : tracked_)
        tracked.load.samples = 0;
    }
    // We have served for only a part of the first round, so its loads mean nothing.
    if (++rounds_ > 1) measure(ring, loads);
  } else {
    rounds_ = overloaded_rounds_ = 0;
    average_load_ = latest_load_ = cold_cache_load_ = 0;
    untracked_load_ = {};
    tracked_.clear();
    evacuated_load_.reset();
  }
  handed_over_.clear();
  return self != nullptr ? poll_peers(ring) : std::nullopt;
}

/// Updates the tracked segments and our load with the counts of one round. It also withdraws the
/// claims that are no longer needed, and stops tracking segments that are small or no longer ours.
void machine::measure(const ring_table& ring, std::span<const segment_load> loads) {
  double untracked = 0;
  std::map<std::uint32_t, double> counted;  // The loads of the segments that we track.
  for (const auto& [segment, load] : loads) {
    const auto found = tracked_.find(segment);
    const bool is_arriving = found != tracked_.end() && found->second.arrival;
    if (load <= least_tracked_fraction * counted_load_ && !is_arriving) {
      untracked += load;
    } else if (!handed_over_.contains(segment)) {
      counted[segment] = load;
      // The earlier load of a newly tracked segment is still in the average `untracked_load_`. Its
      // own average therefore starts from 0, or that load would be counted twice.
      tracked_.try_emplace(found, segment, tracked_segment{.load = {0, rounds_ - 2}});
    }
  }
  check_arrivals(ring, counted);
  shorten_waits();

  const double scale = std::max(counted_load_, options_.least_load);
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
      // We have only just accepted this segment. Until its measured load matches the load that the
      // peer's offer has stated, we use the stated load.
      unsigned& wait = tracked.arrival->claim_wait_rounds;
      is_kept = (is_assigned || wait > 0) && assigned.rank < options_.max_width;
      if (wait > 0) wait = is_assigned ? 0 : wait - 1;
      if (is_assigned) tracked.fan_out = assigned.fan_out;
      if (is_kept && latest > costly_factor * tracked.share())
        cold_cache_load_ += latest - tracked.share();
      latest = tracked.share();
    } else if (is_assigned) {
      // We measure only our own part of a shared segment's load. The whole load is that part times
      // the number of members that share it. If that number changed during the round, we know only
      // a range.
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

/// Compares the load that we count for each newly accepted segment with the load in its offer. If
/// we count far less, we may be broken, and give the segment back. If we count far more, its caches
/// may be cold. Another move would only make them cold again, so we go on trusting the offer.
void machine::check_arrivals(const ring_table& ring,
                             const std::map<std::uint32_t, double>& counted) {
  if (usual_load_ == 0) return;
  // Accepted load counts as missing if we measure less than this fraction of it. If our other load
  // is low too, we are probably broken. Otherwise requests may just be cheaper here than on the
  // member that made the offer, so the threshold is lower.
  const double missing_below = proven_relative_load() < 0.5 ? 0.4 : 0.15;
  const auto low_rounds_max = std::max<std::int64_t>(2, arrival_timeout / options_.interval);
  double arrived = 0, arrived_cost = 0, missing = 0;
  bool has_waited_in_vain = false;
  for (auto next = tracked_.begin(); next != tracked_.end();) {
    const auto at = next++;
    tracked_segment& tracked = at->second;
    // Skip the round in which the segment came to us, since we served it for only a part of that
    // round.
    if (!tracked.arrival || tracked.arrival->claim_wait_rounds > 0) continue;
    const auto fan_out = static_cast<double>(assignment_of(ring, name_, at->first).fan_out);
    if (fan_out == 0) continue;
    const double load = counted.contains(at->first) ? counted.at(at->first) : 0;
    // If the number of members that share the segment has changed during the round, our expected
    // load lies between our old and our new share.
    const double share = tracked.load.value / fan_out;
    const double share_max = std::max(share, tracked.share());
    const bool has_arrived_before = tracked.arrival->costly_rounds > 0;
    if (!has_arrived_before && load < missing_below * std::min(share, tracked.share())) {
      if (++tracked.arrival->low_rounds < low_rounds_max) continue;
      missing += share;
      tracked_.erase(at);
      continue;
    }
    if (!has_arrived_before) {
      arrived += share;
      arrived_cost += load * share / share_max;
    }
    const bool is_costly = load > costly_factor * share_max;
    if (is_costly && ++tracked.arrival->costly_rounds <= cache_wait_rounds_) continue;
    has_waited_in_vain = has_waited_in_vain || is_costly;
    tracked.arrival.reset();
  }
  if (has_waited_in_vain) {
    // A new segment's load has stayed high for the whole wait. Either its tenant has grown, so we
    // reset the cost of a move to 1, or its cache warms slowly, so we double the next wait.
    move_cost_ = {move_cost_.generation + 1, 1};
    cache_wait_rounds_ = std::min(2 * cache_wait_rounds_, 64 * cache_wait_rounds_min);
  }
  // A few requests more than expected are chance, and say nothing about the cost of a move.
  const bool is_significant = arrived_cost - arrived > 0.03 * fair_load();
  if (arrived > 0) note_move_cost(is_significant ? arrived_cost / arrived : 1);
  backoff_.end_round(arrived / fair_load(), missing / fair_load());
}

/// Updates our estimate of the factor by which a segment's load rises just after a move. The
/// estimate rises to a higher `factor` at once, but falls only halfway to a lower one. A result
/// below 2.5 counts as 1 (no cost), since chance or a slower machine could explain it.
void machine::note_move_cost(double factor) {
  factor = std::max(factor, (factor + move_cost_.factor) / 2);
  move_cost_ = {move_cost_.generation + 1,
                factor < 2.5 ? 1 : std::min(factor, move_cost::factor_max)};
}

/// Lowers the estimate of a move's cost if it has long kept us overloaded. The estimate may stem
/// from a tenant that had a burst just after its move. Only another move would correct it, and a
/// high estimate can forbid every move.
void machine::decay_stale_move_cost() {
  if (std::exchange(seen_cost_generation_, move_cost_.generation) != move_cost_.generation)
    stale_cost_rounds_ = 0;
  if (overloaded_rounds_ == 0 || move_cost_.factor == 1) return;
  if (++stale_cost_rounds_ >= rounds_until_cost_is_stale) note_move_cost(1);
}

/// Halves `cache_wait_rounds_` and `evacuation_wait_rounds_` after a long time without a cold cache
/// or an evacuation. Otherwise rare events would double them to their maximum over the months.
void machine::shorten_waits() {
  const bool has_cold_cache = std::ranges::any_of(tracked_, [](const auto& each) {
    return each.second.arrival && each.second.arrival->costly_rounds > 0;
  });
  uneventful_rounds_ = has_cold_cache || evacuated_load_ ? 0 : uneventful_rounds_ + 1;
  if (uneventful_rounds_ < rounds_until_shorter_waits) return;
  uneventful_rounds_ = 0;
  cache_wait_rounds_ = std::max(cache_wait_rounds_ / 2, cache_wait_rounds_min);
  evacuation_wait_rounds_ = std::max(evacuation_wait_rounds_ / 2, evacuation_wait_rounds_min);
}

/// Whether the segment has too little load for a claim, or for its number of assignees. The limits
/// are half of those for a new claim or assignee, so that a segment doesn't move back and forth.
bool machine::is_cold(const tracked_segment& tracked) const {
  if (tracked.fan_out == 1) return tracked.load.value < least_claimed_fraction / 2 * usual_load_;
  const double share_without_one = tracked.load.value / static_cast<double>(tracked.fan_out - 1);
  return share_without_one < largest_share_fraction / 2 * usual_load_;
}

/// Whether we should withdraw our claim, because the segment has more assignees than it may have,
/// or has been cold for long enough. Only the last assignee withdraws from a cold segment, so that
/// not all of them go at once. `rank` is our position among the assignees.
bool machine::should_withdraw(const tracked_segment& tracked, std::size_t rank) const {
  const bool is_idle = counted_load_ < options_.least_load && usual_load_ < 2 * options_.least_load;
  const unsigned wait = is_idle               ? idle_rounds_until_withdrawal
                        : tracked.fan_out > 1 ? shared_rounds_until_withdrawal
                                              : rounds_until_withdrawal;
  return rank >= options_.max_width || (rank == tracked.fan_out - 1 && tracked.cold_rounds >= wait);
}

// Learning the loads of our peers.

/// Asks the peers in a random order, a few in each round, so that we hear from all in turn.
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

question machine::ask_for_pause_command(std::vector<std::string> peers) {
  random_.shuffle(std::span(peers));
  peers.resize(std::min(peers.size(), peers_polled_per_round));
  return {std::string(topic), "", std::move(peers)};
}

bool machine::learn_pause_command(const query_result& replies) {
  bool has_learned = false;
  for (const auto& [name, payload] : replies.answers) {
    const auto reply = decode_reply(payload);
    if (!reply) continue;
    pause_ = std::max(pause_, reply->pause);
    has_learned = true;
  }
  return has_learned;
}

/// Processes the loads that peers have reported. Lists in `peers_` those that accept offers, and
/// updates `usual_load_`, our estimate of a typical member's load.
void machine::learn_loads(const ring_table& ring, const query_result& replies) {
  peers_.clear();
  std::vector<double> normalized_loads;
  for (const auto& [name, payload] : replies.answers) {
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
  if (backoff_.refusing_rounds() == 0) normalized_loads.push_back(average_load_ / capacity_);
  std::ranges::sort(normalized_loads);
  double sum = 0;
  for (const double load : normalized_loads)
    sum += std::min(load, 2 * normalized_loads[normalized_loads.size() / 2]);
  const double mean =
      std::max({sum / static_cast<double>(normalized_loads.size()), options_.least_load,
                average_load_ / static_cast<double>(serving_members_)});
  // Samples differ by a few per cent, which we average out. A much greater difference means that
  // the load of the whole cluster has changed.
  const bool has_jumped = mean > 1.5 * usual_load_ || usual_load_ > 1.5 * mean;
  usual_load_ += (mean - usual_load_) / (has_jumped ? 1 : rounds_averaged);
}

// Planning a round.

std::optional<question> machine::resume(const ring_table& ring, const query_result& replies) {
  if (asked_peer_) {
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

/// Decides which segments to offer in this round. The longer an overload lasts, the more disruptive
/// are the means that we use against it:
///   1. A hot segment is shared at once, even without an overload.
///   2. After a short overload, segments are moved to peers that have room for them.
///   3. If we are stuck nevertheless, we give up a large segment although no peer has room.
///   4. If a hot segment that can't be moved or shared stays for minutes, we evacuate all small
///   ones.
void machine::plan(const ring_table& ring) {
  offers_left_ = offers_per_round;
  const bool has_enough_load = low_load() >= options_.least_load;
  overloaded_rounds_ = has_enough_load && is_overloaded_by(1) ? overloaded_rounds_ + 1 : 0;
  decay_stale_move_cost();
  // This comes first, because it may give segments away, which then must not be offered.
  update_evacuation(ring);
  if (!has_enough_load) return;

  const std::vector<std::uint32_t> segments = segments_worth_a_claim();
  plan_sharing(ring, segments);
  plan_moves(segments);
  if (is_stuck()) plan_escalation(ring, segments);
}

/// The tracked segments that are large enough to be offered, our largest share first.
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

/// Plans more assignees for each segment whose shares are too large.
void machine::plan_sharing(const ring_table& ring, std::span<const std::uint32_t> segments) {
  const std::size_t fan_out_max = std::min<std::size_t>(options_.max_width, serving_members_);
  const double share_max = largest_share_fraction * usual_load_;
  for (const std::uint32_t segment : segments) {
    const tracked_segment& tracked = tracked_.at(segment);
    const assignment assigned = assignment_of(ring, name_, segment);
    const bool is_changing = assigned.fan_out != tracked.fan_out;
    if (tracked.is_pinned || is_changing || tracked.fan_out >= fan_out_max) continue;
    if (tracked.share() > share_max && tracked.load.samples > 0) {
      // Each member that serves the segment computes the same wanted number of members (`fan_out`).
      // They divide the search for the additional members among themselves by their rank.
      const auto fan_out = static_cast<std::size_t>(
          std::min(tracked.load.value / share_max + 1, static_cast<double>(fan_out_max)));
      const std::size_t targets = (fan_out - 1 - assigned.rank) / tracked.fan_out;
      if (targets > 0) planned_offers_.push_back({offer_kind::share, segment, targets, fan_out});
    } else if (is_stuck() && tracked.share() > 0.6 * share_max && planned_offers_.empty()) {
      // No peer has had room for our whole share, but one may have room for a part of it. We split
      // only shares above 0.6 of `share_max`: below half of it, is_cold() would make the new member
      // withdraw again.
      planned_offers_.push_back({offer_kind::share, segment, 1, tracked.fan_out + 1});
    }
  }
}

/// If we are overloaded, plans to move our segments to peers. The offers stop by themselves as soon
/// as our load is low enough; see target_limit().
void machine::plan_moves(std::span<const std::uint32_t> segments) {
  // While the cost of a move is unknown, we begin a round early with trial moves, so that the cost
  // is known when the regular offers begin.
  if (overloaded_rounds_ < (is_testing_move_cost() ? 1 : rounds_until_offers)) return;
  // Many small segments must move to make a difference, so we offer them only if the overload
  // lasts. If cold caches make moves costly, we never do, because that extra load would prolong the
  // overload.
  const bool is_lasting = is_stuck() || overloaded_rounds_ >= rounds_until_small_moves;
  const bool moves_small = is_testing_move_cost() || (is_lasting && move_cost_.factor == 1);
  const double least_share = moves_small ? 0 : 4 * least_claimed_fraction * fair_load();
  for (const std::uint32_t segment : segments) {
    if (tracked_.at(segment).share() >= least_share)
      planned_offers_.push_back({offer_kind::move, segment});
  }
}

/// Gets rid of a large segment for which no peer has room, since our large segments alone may be
/// too much for us.
void machine::plan_escalation(const ring_table& ring, std::span<const std::uint32_t> segments) {
  // The cheapest way is to leave a shared segment to its other assignees. That changes our load so
  // much that the other offers of this round are no longer valid.
  for (const std::uint32_t segment : segments) {
    if (!is_better_on_heavier_assignees(ring, segment)) continue;
    add_load(-tracked_.at(segment).share());
    tracked_.erase(segment);
    overloaded_rounds_ = rounds_until_offers;
    return planned_offers_.clear();
  }
  // Otherwise we ask a peer to take a large segment, and to pass on small ones of its own to make
  // room. We try our smallest large segment first, because it is the cheapest to move.
  for (auto segment = segments.rbegin(); segment != segments.rend(); ++segment) {
    const tracked_segment& tracked = tracked_.at(*segment);
    if (is_large(tracked) && tracked.fan_out >= options_.max_width)
      planned_offers_.push_back({offer_kind::displace, *segment});
  }
}

/// Whether we should leave a shared segment to its other assignees. All assignees get equal shares,
/// which may be too much for us if the others have more weight.
bool machine::is_better_on_heavier_assignees(const ring_table& ring, std::uint32_t segment) const {
  const claimed_segment* claim = ring.claim_of(segment);
  const tracked_segment& tracked = tracked_.at(segment);
  const double limit = normalized_large_load() - margin();
  if (claim == nullptr || tracked.fan_out < 2 || claim->claimants.size() != tracked.fan_out ||
      tracked.arrival || is_warming_up_ || limit < usual_load_ + margin()) {
    return false;
  }
  bool has_heavier = false;
  for (const ring_node* assignee : claim->claimants) {
    if (assignee->name == name_) continue;
    const auto polled = std::ranges::find(peers_, assignee->name, &peer::name);
    const double before = polled != peers_.end() ? polled->large_load : tracked.share();
    const double after = before + tracked.share() / static_cast<double>(tracked.fan_out - 1);
    // We may leave the segment only if none of its other members has less weight than we do, and
    // none would become as busy as we are now.
    if (capacity_of(*assignee) < capacity_ || after / capacity_of(*assignee) > limit) return false;
    has_heavier = has_heavier || capacity_of(*assignee) > capacity_;
  }
  return has_heavier;
}

double machine::busiest_peer_normalized_load(const ring_table& ring) const {
  double busiest = 0;
  for (const auto& [name, load] : peer_loads_) {
    const ring_node* node = ring.find(name);
    if (takes_part_in_balancing(node)) busiest = std::max(busiest, load / capacity_of(*node));
  }
  return busiest;
}

/// Begins or ends an evacuation, in which we give all our small segments away. Their load falls on
/// all peers, and could make the next peer evacuate. So only one member of the cluster evacuates at
/// a time, and only the busiest.
void machine::update_evacuation(const ring_table& ring) {
  unsigned hot_rounds = 0;
  for (auto& [segment, tracked] : tracked_) {
    // A segment that all members share loads them all alike, so it is no reason to evacuate.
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
  // We take the evacuated segments back only if they would not make us evacuate again.
  const double load_after = large_load() + *evacuated_load_ * fair_load();
  const bool has_room = hot_rounds == 0 || load_after < std::max(fair_load(), busiest_peer);
  rounds_with_room_ = has_room ? rounds_with_room_ + 1 : 0;
  // Two members can evacuate if they began at the same moment, or on two sides of a partition. The
  // one with the greater name then stops.
  if (other_evacuates && (*other)->name < name_) {
    evacuated_load_.reset();
  } else if (rounds_with_room_ >= rounds_until_evacuation_ends) {
    evacuated_load_.reset();
    if (hot_rounds == 0)
      evacuation_wait_rounds_ = std::min(2 * evacuation_wait_rounds_, evacuation_wait_rounds_max);
  }
}

/// Claims our large segments, and lets the ring give all others to our peers. Offers can't do that,
/// because each moved segment needs a claim, and we may have more small segments than our peers can
/// claim.
void machine::evacuate() {
  std::size_t claimed = claims().segments.size();
  double evacuated = std::exchange(untracked_load_, {}).value;
  for (auto at = tracked_.begin(); at != tracked_.end();) {
    tracked_segment& tracked = at->second;
    if (!tracked.is_claimed && !tracked.is_pinned && is_large(tracked) &&
        claimed < claimed_segments_max) {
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

// Making offers.

/// The highest normalized load that a target may have after it has accepted the segment. Returns
/// nothing if the offer should not be made, for example because earlier ones have relieved us.
std::optional<double> machine::target_limit(offer_kind kind, const tracked_segment& tracked) const {
  const double own = low_load() / capacity_, relief = tracked.share() / capacity_;
  if (kind == offer_kind::share) {
    if (!tracked.is_claimed && claims().segments.size() >= claimed_segments_max)
      return std::nullopt;
    // A peer that helps with a hot segment may be overloaded for a while, until it has passed on
    // small segments. We accept that if we are overloaded ourselves, or if the need is urgent: the
    // segment has far too few members, or has lost some, as in a rolling restart. `share_max` also
    // follows our own load, because `usual_load_` lags behind when the load of the whole cluster
    // rises.
    const double share_max =
        largest_share_fraction * std::max(usual_load_, high_load() / capacity_);
    const bool has_lost_assignees = tracked.fan_out < tracked.greatest_fan_out;
    const bool is_urgent = tracked.share() > (has_lost_assignees ? 1 : 2) * share_max;
    if (overloaded_rounds_ == 0 && !is_urgent) return usual_load_ + 2 * margin();
    return std::max(own, usual_load_) + std::max(relief, is_urgent ? tracked.share() : 0);
  }
  // Don't offer a segment whose load is unconfirmed or rising. The offer could understate that
  // load, and the receiver would mistake the excess for the effect of cold caches.
  if (tracked.arrival || tracked.is_load_rising) return std::nullopt;
  if (kind == offer_kind::displace) {
    if (normalized_large_load() < usual_load_ + 3 * margin()) return std::nullopt;
    return normalized_large_load() - margin();
  }
  if (own < usual_load_ + margin()) return std::nullopt;
  // After a long overload, it is enough that the peer ends up slightly less busy than we are now,
  // since it can then pass on smaller segments.
  if (overloaded_rounds_ > rounds_until_stuck && own > usual_load_ + 3 * margin())
    return own - std::max(margin(), relief / 8);
  // Normally a move must not leave us underloaded, nor overload the target more than us.
  if (own - relief < usual_load_ - 2 * margin()) return std::nullopt;
  return std::max(usual_load_ + margin(), own - relief);
}

/// The highest normalized load that a peer may reach while its caches for a new segment are cold.
/// At first that is our own load, so that no move makes the busiest member busier. The longer we
/// are heavily overloaded, the higher the peak that we allow.
double machine::cold_cache_limit() const {
  const double excess = low_load() / capacity_ - usual_load_;
  const double factor = excess > usual_load_ / 2 ? std::min(1 + overloaded_rounds_ / 60.0, 5.0) : 1;
  return usual_load_ + std::max(factor * excess, 2 * margin());
}

/// Returns the best peer that has not been offered the segment yet, and whose normalized load would
/// stay within `limit` if it got `share` more. Returns null if there is none.
machine::peer* machine::choose_target(const ring_table& ring, const planned_offer& planned,
                                      double share, double limit) {
  const ring_node* self = ring.find(name_);
  if (self == nullptr) return nullptr;
  const bool is_move = planned.kind != offer_kind::share;
  const bool displaces = planned.kind == offer_kind::displace;
  // For each zone, how many of its members will still serve the segment after this offer.
  std::map<std::string_view, int> assignees_by_zone;
  if (const claimed_segment* claim = ring.claim_of(planned.segment)) {
    for (const ring_node* assignee : claim->claimants)
      assignees_by_zone[assignee->zone] += assignee != self ? 1 : 0;
  }
  assignees_by_zone[self->zone] += is_move ? 0 : 1;
  for (const peer& each : peers_) {
    if (each.has_accepted && each.last_offered_segment == planned.segment)
      ++assignees_by_zone[each.zone];
  }

  const auto load_after = [&](const peer& each) {
    return ((displaces ? each.large_load : each.load) + share) / each.capacity;
  };
  // We prefer the zone with the fewest assignees, then our own zone, and then the least load.
  const auto preference = [&](const peer& each) {
    return std::tuple(assignees_by_zone[each.zone], is_move && each.zone != self->zone,
                      load_after(each));
  };
  // All members that share a segment get equal parts of its load, which may be too much for a peer
  // with less weight than ours. We skip such a peer, unless its weight is low only because it is
  // warming up. In a rolling restart, such peers may be the only ones.
  const tracked_segment& tracked = tracked_.at(planned.segment);
  const double next_share = tracked.load.value / static_cast<double>(tracked.fan_out + 1);
  const double large_limit = std::max(usual_load_ + margin(), normalized_large_load() - margin());
  const auto is_too_light = [&](const peer& each) {
    return each.capacity < capacity_ && !each.is_warming_up &&
           (each.large_load + next_share) / each.capacity > large_limit;
  };
  // A peer's load peaks just after it takes a segment, while its caches are cold. For a shared
  // segment we compute that peak from `next_share`, the load that the peer gets if no other
  // accepts.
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
    if (!is_move && is_too_light(each)) continue;
    if (best == nullptr || preference(each) < preference(*best)) best = &each;
  }
  return best;
}

/// Returns the offer to the next target, or nothing if enough peers have accepted or none is left.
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

  // To share a segment we must claim it too, and first. If the peer's claim were the only one, the
  // ring would give it the whole segment.
  if (is_sharing) tracked.is_claimed = true;
  // This offer overloads the peer on purpose. The limit is set just above the load that we expect
  // it to reach, so that it refuses if it has accepted anything else since we polled it.
  if (planned.kind == offer_kind::displace)
    limit = (target->load + share) / target->capacity + margin();
  // The peer checks the limit against its current load, which may have risen since we polled it. So
  // we lower the limit to leave room for this segment's cold caches.
  const double cold_extra = (assumed_move_cost() - 1) * share / target->capacity;
  if (assumed_move_cost() > 1) limit = std::min(*limit, cold_cache_limit() - cold_extra);
  target->last_offered_segment = planned.segment;
  target->has_accepted = false;
  asked_peer_ = static_cast<std::size_t>(target - peers_.data());
  --offers_left_;
  const offer_message offer{planned.segment, fan_out, tracked.load.value,
                            *limit * target->capacity};
  return question{std::string(topic), encode(offer), {target->name}};
}

void machine::note_offer_reply(const query_result& replies) {
  const auto target = peers_.begin() + static_cast<std::ptrdiff_t>(*std::exchange(asked_peer_, {}));
  const auto answer = replies.answers.find(target->name);
  const auto reply = answer != replies.answers.end() ? decode_reply(answer->second) : std::nullopt;
  if (reply && reply->has_accepted) {
    planned_offer& accepted = planned_offers_.front();
    tracked_segment& tracked = tracked_.at(accepted.segment);
    --accepted.targets_needed;
    add_load(-tracked.share());
    if (accepted.kind == offer_kind::share) {
      ++tracked.fan_out;
      add_load(tracked.share());
    } else {
      // We keep our claim until gossip has spread the target's. Without any claim, the segment
      // would go back to its original owner in the meantime.
      if (tracked.is_claimed) handed_over_[accepted.segment] = target->name;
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
  std::erase_if(handed_over_, [&](const auto& each) {
    return assignment_of(ring, each.second, each.first).fan_out != 0;
  });
}

// Accepting offers.

bool machine::accepts_offers() const {
  // The number of our claims is limited. If an offer of our own is awaiting its reply, we reserve
  // one claim for it.
  return has_measured() && !is_paused() && backoff_.refusing_rounds() == 0 &&
         claims().segments.size() + (asked_peer_ ? 1U : 0U) < claimed_segments_max;
}

/// Whether we may accept `share` more load while earlier accepted load has yet to arrive. If hardly
/// any requests reach us, we may be broken without knowing it yet, so we accept only a little at a
/// time.
bool machine::may_await(double share) const {
  if (usual_load_ == 0) return false;
  const double before = awaited_load(), awaited = (before + share) / fair_load();
  return backoff_.allows(awaited) && (before == 0 || awaited < 0.2 || proven_relative_load() > 0.2);
}

std::optional<std::string> machine::answer(const ring_table& ring, std::string_view from,
                                           std::string_view payload) {
  if (payload.empty()) return make_reply(load(), false);
  const auto offer = decode_offer(payload);
  if (!offer || offer->segment >= ring.points()) return std::nullopt;

  const assignment source = assignment_of(ring, from, offer->segment);
  const bool is_valid =
      source.fan_out != 0 && !source.is_pinned &&
      std::max<std::uint64_t>(source.fan_out, offer->fan_out) <= options_.max_width;
  const bool is_new = assignment_of(ring, name_, offer->segment).fan_out == 0 &&
                      !tracked_.contains(offer->segment) && !handed_over_.contains(offer->segment);
  // We check the limit against our current load, not the load that the sender has polled. Otherwise
  // many members could overload one idle member at the same time.
  const double share = offer->load / static_cast<double>(offer->fan_out);
  const bool has_room = high_load() + share <= offer->limit && may_await(share);
  const bool accepts = accepts_offers() && takes_part_in_balancing(ring.find(name_)) && is_valid &&
                       is_new && has_room;
  if (accepts) {
    tracked_[offer->segment] = {.load = {offer->load, rounds_averaged},
                                .fan_out = static_cast<std::size_t>(offer->fan_out),
                                .is_claimed = true,
                                .arrival = pending_arrival{}};
    add_load(share);
    ++accepted_offers_;
    // If accepting has overloaded us heavily, we know that this is no brief spike. So we advance
    // the count of overloaded rounds, to begin passing segments on sooner.
    if (is_overloaded_by(3))
      overloaded_rounds_ = std::max(overloaded_rounds_, rounds_until_stuck - 2);
  }
  return make_reply(high_load(), accepts);
}

std::string machine::make_reply(double load, bool has_accepted) const {
  // A member that is backing off may be broken and have almost no load. If peers included that in
  // their estimate of a typical load, all of them would seem overloaded.
  const bool is_representative = has_measured() && backoff_.refusing_rounds() == 0;
  return encode(reply_message{load, is_representative, accepts_offers(), has_accepted, large_load(),
                              pause_, move_cost_, is_warming_up_});
}

}  // namespace lifering::balancer_detail
