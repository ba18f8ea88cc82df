#include "balancer/machine.hpp"

#include <algorithm>
#include <functional>
#include <lifering/ring/claims.hpp>
#include <tuple>
#include <utility>

namespace lifering::balancer_detail {
namespace {

constexpr std::size_t peers_polled = 8;
constexpr unsigned offers_per_round = 32;
constexpr unsigned rounds_averaged = 4;

/// A segment is tracked if it has this fraction of our load. That bounds the number of segments.
constexpr double least_tracked = 0.001;
/// A segment is worth a claim if it has this fraction of the usual load.
constexpr double least_claimed = 0.005;
/// A segment is shared so widely that each member's part is below this fraction of the usual load.
constexpr double share_above = 0.33;

// After so many overloaded rounds we make offers; and after so many, those have failed. The first
// round of an overload doesn't count, because it may be a spike, or show only a part of a jump.
constexpr unsigned rounds_until_offers = 2;
constexpr unsigned rounds_until_stuck = 4;
/// After so many overloaded rounds, we accept that many small tenants have to move.
constexpr unsigned rounds_until_lasting = 7;
/// We shed only for a segment that has been too large for so many rounds. Each time that such
/// a segment ends doubles the number, up to the second, so that a tenant that comes and goes soon
/// moves nothing any more.
constexpr unsigned rounds_until_first_shedding = 24;
constexpr unsigned rounds_until_shedding_max = 384;
/// After so many rounds with room for the segments that we have shed, we take them back.
constexpr unsigned rounds_until_return = 6;
/// After so many rounds in which a claim was not needed, we give it up. The wait lets us learn
/// whether all loads have fallen. If ours has fallen below the least load, we wait much longer, so
/// that the balance is still there when the traffic returns from an outage.
constexpr unsigned rounds_until_withdrawal = 4;
constexpr unsigned idle_rounds_until_withdrawal = 48;
/// A shared segment that has cooled down stays shared for so many rounds. If its tenant comes in
/// bursts, the next one is then spread from its first second.
constexpr unsigned rounds_until_narrowing = 24;

/// Offered load may be late, since clients learn of a move after us, and a tenant's state may have
/// to be handed over. We wait for it this long, and for at least two whole rounds.
constexpr std::chrono::milliseconds arrival_time{3000};
/// A segment that costs this many times what was offered is taken to have cold caches.
constexpr double costly_above = 1.5;
/// For so many rounds we wait for such a cost to fall. If it hasn't, the next wait is twice as
/// long.
constexpr unsigned first_costly_rounds_max = 48;

/// Until the cost of a move is known, we assume this factor, but only in so many rounds with
/// offers.
constexpr double assumed_move_cost = 10;
constexpr unsigned probing_rounds_max = 4;
/// After so many overloaded rounds in which no member has seen a move, we doubt its cost.
constexpr unsigned rounds_until_cost_is_stale = 96;
/// A wait that has been doubled is halved again after so many rounds without a use for it.
constexpr unsigned rounds_until_shorter_waits = 720;

/// What a ring says about one member and one segment.
struct holding {
  std::size_t width = 0;  ///< How many members hold the segment; 0 if that member is none of them.
  std::size_t rank = 0;   ///< That member's position among them.
  bool is_pinned = false;
};

holding holding_of(const ring_table& ring, std::string_view name, std::uint32_t segment) {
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

/// Members that are joining or draining have the weight 0 in the ring.
bool takes_part(const ring_node* node) {
  return node != nullptr && node->weight.thousandths() != 0 && !node->claims.dedicated;
}

}  // namespace

void machine::average::add(double sample, double least_jump) {
  const double low = std::min(value, sample), high = std::max(value, sample);
  if (high > 1.75 * low && high - low > least_jump) {
    // The jump came in the middle of this round, so the next sample replaces this one too.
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
      costly_rounds_max_(first_costly_rounds_max),
      rounds_until_shedding_(rounds_until_first_shedding) {}

void machine::change_ring(std::uint32_t max_width) {
  options_.max_width = max_width;
  machine fresh(name_, options_, random_);
  fresh.is_paused_here_ = is_paused_here_;
  fresh.order_ = order_;
  fresh.offers_taken_ = offers_taken_;
  *this = std::move(fresh);
}

wanted_claims machine::claims() const {
  wanted_claims result{{}, shed_.has_value()};
  for (const auto& [segment, held] : held_) {
    if (held.is_claimed) result.segments.push_back(segment);
  }
  for (const auto& each : handed_over_)
    result.segments.push_back(each.first);
  std::ranges::sort(result.segments);
  return result;
}

double machine::high_load() const {
  return std::max(average_load_, latest_load_) +
         std::max(surcharge_, (assumed_cost() - 1) * awaited_load());
}

double machine::low_load() const {
  return std::min(average_load_, latest_load_);
}

void machine::add_load(double change) {
  average_load_ += change;
  latest_load_ += change;
}

double machine::awaited_load() const {
  double sum = 0;
  for (const auto& [segment, held] : held_)
    sum += held.arriving && held.arriving->costly_rounds == 0 ? held.part() : 0;
  return sum;
}

bool machine::is_large(const held_segment& held) const {
  return held.part() >= usual_ * capacity_ / 10;
}

double machine::large_load() const {
  double sum = 0;
  for (const auto& [segment, held] : held_)
    sum += is_large(held) ? held.part() : 0;
  return sum;
}

/// Whether we are still well overloaded although we have made offers.
bool machine::is_stuck() const {
  return overloaded_rounds_ >= rounds_until_stuck &&
         low_load() > (1 + 1.5 * options_.tolerance) * usual_ * capacity_;
}

double machine::capacity_of(const ring_node& node) const {
  return node.weight.thousandths() / mean_weight_;
}

bool machine::takes_offers() const {
  // The answer to an offer of our own may add a claim, so there must be room for that one too.
  return rounds_ >= 2 && !is_paused() && trust_.barred_rounds() == 0 &&
         claims().segments.size() + (asked_ ? 1U : 0U) < claimed_segments_max;
}

// Measuring.

std::optional<question> machine::begin_round(const ring_table& ring,
                                             std::span<const segment_load> loads) {
  asked_.reset();
  steps_.clear();
  counted_load_ = 0;
  for (const segment_load& each : loads)
    counted_load_ += each.load;
  const ring_node* self = ring.find(name_);
  if (takes_part(self)) {
    double weights = 0;
    serving_ = 0;
    for (const ring_node* node : ring.nodes()) {
      if (!takes_part(node)) continue;
      weights += node->weight.thousandths();
      ++serving_;
    }
    mean_weight_ = weights / static_cast<double>(serving_);
    capacity_ = capacity_of(*self);
    // When traffic returns from a lull, we measure anew as after a start, but keep our claims.
    if (rounds_ > 1 && average_load_ < options_.least_load &&
        counted_load_ > 2 * options_.least_load) {
      rounds_ = rest_.samples = 0;
      for (auto& [segment, held] : held_)
        held.load.samples = 0;
    }
    // We have served for only a part of the first round, so its loads mean nothing.
    if (++rounds_ > 1) measure(ring, loads);
  } else {
    rounds_ = overloaded_rounds_ = 0;
    average_load_ = latest_load_ = surcharge_ = 0;
    rest_ = {};
    held_.clear();
    shed_.reset();
  }
  handed_over_.clear();
  return self != nullptr ? poll(ring) : std::nullopt;
}

void machine::measure(const ring_table& ring, std::span<const segment_load> loads) {
  const double total = counted_load_;
  double rest = 0;
  std::map<std::uint32_t, double> notable;
  for (const auto& [segment, load] : loads) {
    const auto held = held_.find(segment);
    if (load <= least_tracked * total && (held == held_.end() || !held->second.arriving)) {
      rest += load;
    } else if (!handed_over_.contains(segment)) {
      notable[segment] = load;
      // Until now this segment was a part of the rest, so its own average starts from 0.
      held_.try_emplace(held, segment, held_segment{.load = {0, rounds_ - 2}});
    }
  }
  check_arrivals(ring, notable);
  shorten_waits();

  const double scale = std::max(total, options_.least_load);
  const double least_jump = options_.tolerance * scale;
  rest_.add(rest, least_jump);
  average_load_ = rest_.value;
  latest_load_ = rest;
  surcharge_ = 0;
  for (auto at = held_.begin(); at != held_.end();) {
    held_segment& held = at->second;
    const holding now = holding_of(ring, name_, at->first);
    double latest = notable[at->first];
    bool is_kept = now.width != 0;
    if (held.arriving) {
      is_kept = (is_kept || held.settling > 0) && now.rank < options_.max_width;
      if (held.settling > 0) held.settling = now.width == 0 ? held.settling - 1 : 0;
      if (now.width != 0) held.width = now.width;
      if (is_kept && latest > costly_above * held.part()) surcharge_ += latest - held.part();
      latest = held.part();
    } else if (now.width != 0) {
      // If the width has changed during the round, the count gives only a range for the whole load.
      const auto before = static_cast<double>(std::exchange(held.width, now.width));
      const auto width = static_cast<double>(now.width);
      const double whole = std::clamp(held.load.value, latest * std::min(before, width),
                                      latest * std::max(before, width));
      held.load.add(whole, least_jump * width);
      held.is_rising = held.load.samples == 0 || whole > costly_above * held.load.value;
      latest = whole / width;
      held.cold_rounds = is_cold(held) ? held.cold_rounds + 1 : 0;
      if (!is_paused() && is_surplus(held, now.rank)) held.is_claimed = false;
      if (!held.is_claimed) is_kept = held.width == 1 && held.part() > least_tracked * scale / 8;
    }
    held.is_pinned = now.is_pinned;
    held.greatest_width = std::max(held.greatest_width, held.width);
    if (is_kept) {
      average_load_ += held.part();
      latest_load_ += latest;
    }
    at = is_kept ? std::next(at) : held_.erase(at);
  }
}

/// Compares what we count for the segments that we have taken with what their givers have told us.
/// If it is far less, we may be broken, and give them back. If it is far more, their caches may be
/// cold. Another move would only make them cold again, so we go on believing the giver.
void machine::check_arrivals(const ring_table& ring,
                             const std::map<std::uint32_t, double>& counted) {
  if (usual_ == 0) return;
  // The giver may be slower than we are. That is the likelier reason if our own load looks normal.
  const double low_below = proven_level() < 0.5 ? 0.4 : 0.15;
  const auto low_rounds_max = std::max<std::int64_t>(2, arrival_time / options_.interval);
  double arrived = 0, arrived_cost = 0, missing = 0;
  bool has_waited_in_vain = false;
  for (auto next = held_.begin(); next != held_.end();) {
    const auto at = next++;
    held_segment& held = at->second;
    // In the round of the move we have served the segment for only a part of the time.
    if (!held.arriving || held.settling > 0) continue;
    const auto width = static_cast<double>(holding_of(ring, name_, at->first).width);
    if (width == 0) continue;
    const auto found = counted.find(at->first);
    const double load = found != counted.end() ? found->second : 0;
    const double part = held.load.value / width;
    // The width may have changed in the round.
    const double part_max = std::max(part, held.part());
    const bool was_seen = held.arriving->costly_rounds > 0;
    if (!was_seen && load < low_below * std::min(part, held.part())) {
      if (++held.arriving->low_rounds < low_rounds_max) continue;
      missing += part;
      held_.erase(at);
      continue;
    }
    if (!was_seen) {
      arrived += part;
      arrived_cost += load * part / part_max;
    }
    const bool is_costly = load > costly_above * part_max;
    if (is_costly && ++held.arriving->costly_rounds <= costly_rounds_max_) continue;
    has_waited_in_vain = has_waited_in_vain || is_costly;
    held.arriving.reset();
  }
  if (has_waited_in_vain) {
    // The tenant has grown, or its cache takes longer than we thought.
    move_cost_ = {move_cost_.generation + 1, 1};
    costly_rounds_max_ = std::min(2 * costly_rounds_max_, 64 * first_costly_rounds_max);
  }
  // A few requests more than expected are chance.
  const bool is_significant = arrived_cost - arrived > 0.03 * usual_ * capacity_;
  if (arrived > 0) note_move_cost(is_significant ? arrived_cost / arrived : 1);
  trust_.end_round(arrived / (usual_ * capacity_), missing / (usual_ * capacity_));
}

/// The estimate rises at once, and falls by halves. A small factor may be chance, or a slow taker.
void machine::note_move_cost(double factor) {
  factor = std::max(factor, (factor + move_cost_.factor) / 2);
  move_cost_ = {move_cost_.generation + 1,
                factor < 2.5 ? 1 : std::min(factor, move_cost::factor_max)};
}

/// Only a move corrects the estimate, and a high estimate can forbid every move. It may stem from a
/// tenant that had a burst just after its move, so it must fall if it keeps us overloaded.
void machine::doubt_move_cost() {
  if (std::exchange(doubted_generation_, move_cost_.generation) != move_cost_.generation)
    doubting_rounds_ = 0;
  if (overloaded_rounds_ == 0 || move_cost_.factor == 1) return;
  if (++doubting_rounds_ >= rounds_until_cost_is_stale) note_move_cost(1);
}

/// Without this, rare events would add up over months to the longest waits.
void machine::shorten_waits() {
  const bool has_costly_segment = std::ranges::any_of(held_, [](const auto& each) {
    return each.second.arriving && each.second.arriving->costly_rounds > 0;
  });
  uneventful_rounds_ = has_costly_segment || shed_ ? 0 : uneventful_rounds_ + 1;
  if (uneventful_rounds_ < rounds_until_shorter_waits) return;
  uneventful_rounds_ = 0;
  costly_rounds_max_ = std::max(costly_rounds_max_ / 2, first_costly_rounds_max);
  rounds_until_shedding_ = std::max(rounds_until_shedding_ / 2, rounds_until_first_shedding);
}

/// Whether the segment has too little load for a claim, or for so many holders.
bool machine::is_cold(const held_segment& held) const {
  if (held.width == 1) return held.load.value < least_claimed / 2 * usual_;
  const double part_without_one = held.load.value / static_cast<double>(held.width - 1);
  return part_without_one < share_above / 2 * usual_;
}

/// Whether we should give up our claim: the segment has more holders than it may have, or has been
/// cold for long enough. Then only the last holder withdraws, so that they don't all go at once.
bool machine::is_surplus(const held_segment& held, std::size_t rank) const {
  const bool is_idle = counted_load_ < options_.least_load && usual_ < 2 * options_.least_load;
  const unsigned busy_wait = held.width > 1 ? rounds_until_narrowing : rounds_until_withdrawal;
  const unsigned wait = is_idle ? idle_rounds_until_withdrawal : busy_wait;
  return rank >= options_.max_width || (rank == held.width - 1 && held.cold_rounds >= wait);
}

/// Asks the peers in a random order, a few in each round, so that we hear from all in turn.
std::optional<question> machine::poll(const ring_table& ring) {
  std::erase_if(peer_loads_, [&](const auto& each) { return ring.find(each.first) == nullptr; });
  if (unpolled_.size() < peers_polled) {
    const std::vector<std::string> overdue = std::exchange(unpolled_, {});
    for (const ring_node* node : ring.nodes()) {
      if (node->weight.thousandths() != 0 && node->name != name_ &&
          std::ranges::count(overdue, node->name) == 0) {
        unpolled_.push_back(node->name);
      }
    }
    random_.shuffle(std::span(unpolled_));
    unpolled_.insert(unpolled_.end(), overdue.begin(), overdue.end());
  }
  question asked{std::string(topic)};
  for (; asked.to.size() < peers_polled && !unpolled_.empty(); unpolled_.pop_back())
    asked.to.push_back(std::move(unpolled_.back()));
  if (asked.to.empty()) return std::nullopt;
  return asked;
}

question machine::ask_for_order(std::vector<std::string> peers) {
  random_.shuffle(std::span(peers));
  peers.resize(std::min(peers.size(), peers_polled));
  return {std::string(topic), "", std::move(peers)};
}

bool machine::learn_order(const query_result& replies) {
  bool has_learned = false;
  for (const auto& [name, payload] : replies.answers) {
    const auto reply = decode_reply(payload);
    if (!reply) continue;
    order_ = std::max(order_, reply->order);
    has_learned = true;
  }
  return has_learned;
}

void machine::learn_loads(const ring_table& ring, const query_result& replies) {
  peers_.clear();
  std::vector<double> levels;  // Loads divided by capacities.
  for (const auto& [name, payload] : replies.answers) {
    const auto reply = decode_reply(payload);
    const ring_node* node = ring.find(name);
    if (!reply || node == nullptr) continue;
    peer_loads_[name] = reply->load;
    move_cost_ = std::max(move_cost_, reply->cost);
    if (!takes_part(node)) continue;
    if (reply->is_typical) levels.push_back(reply->load / capacity_of(*node));
    if (reply->takes_offers)
      peers_.push_back({name, node->zone, capacity_of(*node), reply->load, reply->large_load,
                        reply->is_warming_up});
  }
  if (levels.empty() || rounds_ < 2) return peers_.clear();

  // The usual load is the mean of this sample, in which no member with a giant tenant counts for
  // more than twice the median. It is at least what our own load alone adds to the mean.
  if (trust_.barred_rounds() == 0) levels.push_back(average_load_ / capacity_);
  std::ranges::sort(levels);
  double sum = 0;
  for (const double level : levels)
    sum += std::min(level, 2 * levels[levels.size() / 2]);
  const double mean = std::max({sum / static_cast<double>(levels.size()), options_.least_load,
                                average_load_ / static_cast<double>(serving_)});
  // Samples differ by some per cent. A greater difference means that the whole load has changed.
  const bool has_jumped = mean > 1.5 * usual_ || usual_ > 1.5 * mean;
  usual_ += (mean - usual_) / (has_jumped ? 1 : rounds_averaged);
}

// Giving.

std::optional<question> machine::resume(const ring_table& ring, const query_result& replies) {
  if (asked_) {
    note_reply(replies);
  } else {
    learn_order(replies);
    learn_loads(ring, replies);
    if (!peers_.empty() && !is_paused()) plan(ring);
    if (!steps_.empty() && is_probing()) ++probing_rounds_;
  }
  for (; !steps_.empty() && offers_left_ > 0 && !is_paused(); steps_.pop_front()) {
    if (auto asked = offer(ring, steps_.front())) return asked;
  }
  return std::nullopt;
}

void machine::plan(const ring_table& ring) {
  offers_left_ = offers_per_round;
  const double fair = usual_ * capacity_;
  const bool is_busy = low_load() >= options_.least_load;
  const bool is_overloaded = is_busy && low_load() > (1 + options_.tolerance) * fair;
  overloaded_rounds_ = is_overloaded ? overloaded_rounds_ + 1 : 0;

  doubt_move_cost();
  shed_or_return(ring);
  if (!is_busy) return;

  std::vector<std::pair<double, std::uint32_t>> largest_first;
  for (const auto& [segment, held] : held_) {
    if (held.part() >= least_claimed * fair) largest_first.emplace_back(held.part(), segment);
  }
  std::ranges::sort(largest_first, std::greater{});

  const std::size_t width_max = std::min<std::size_t>(options_.max_width, serving_);
  const double part_max = share_above * usual_;
  for (const auto& [part, segment] : largest_first) {
    const held_segment& held = held_.at(segment);
    const holding now = holding_of(ring, name_, segment);
    if (held.is_pinned || now.width != held.width || held.width >= width_max) continue;
    if (part > part_max && held.load.samples > 0) {
      // Each holder recruits its part of the missing holders.
      const auto wanted = static_cast<std::size_t>(
          std::min(held.load.value / part_max + 1, static_cast<double>(width_max)));
      const std::size_t takers = (wanted - 1 - now.rank) / held.width;
      if (takers > 0) steps_.push_back({segment, takers, wanted});
    } else if (is_stuck() && part > 0.6 * part_max && steps_.empty()) {
      // No peer has had room for this part, but one may have room for a smaller one. Parts below
      // half of the limit would make the new holder withdraw again.
      steps_.push_back({segment, 1, held.width + 1});
    }
  }

  if (overloaded_rounds_ < (is_probing() ? 1 : rounds_until_offers)) return;
  // Small segments help little and must move in numbers, so they go only if the overload lasts.
  const bool is_lasting = is_stuck() || overloaded_rounds_ >= rounds_until_lasting;
  // If moves are costly they are never worth it, and would go on for ever.
  const bool moves_all = is_probing() || (is_lasting && move_cost_.factor == 1);
  const double least = moves_all ? 0 : 4 * least_claimed * fair;
  for (const auto& [part, segment] : largest_first) {
    if (part >= least) steps_.push_back({segment, 1});
  }
  if (!is_stuck()) return;

  // Our large segments alone may be too much. We then leave one that heavier members share with us.
  for (const auto& [part, segment] : largest_first) {
    if (!is_too_heavy(ring, segment)) continue;
    add_load(-part);
    held_.erase(segment);
    overloaded_rounds_ = rounds_until_offers;
    return steps_.clear();
  }
  // Or we make a peer give up smaller segments for one of ours. The smallest is the cheapest to
  // move.
  for (auto at = largest_first.rbegin(); at != largest_first.rend(); ++at) {
    const held_segment& held = held_.at(at->second);
    if (is_large(held) && held.width >= options_.max_width)
      steps_.push_back({.segment = at->second, .takers = 1, .displaces = true});
  }
}

/// Whether we should leave a shared segment to its other holders. They all get equal parts, which
/// may be too much for us if they have more weight.
bool machine::is_too_heavy(const ring_table& ring, std::uint32_t segment) const {
  const claimed_segment* claim = ring.claim_of(segment);
  const held_segment& held = held_.at(segment);
  const double limit = large_level() - margin();
  if (claim == nullptr || held.width < 2 || claim->claimants.size() != held.width ||
      held.arriving || is_warming_up_ || limit < usual_ + margin()) {
    return false;
  }
  bool has_heavier = false;
  for (const ring_node* holder : claim->claimants) {
    if (holder->name == name_) continue;
    const auto polled = std::ranges::find(peers_, holder->name, &peer::name);
    const double before = polled != peers_.end() ? polled->large_load : held.part();
    const double after = before + held.part() / static_cast<double>(held.width - 1);
    // The lightest holder goes first, and only if all others then stay below its present level.
    if (capacity_of(*holder) < capacity_ || after / capacity_of(*holder) > limit) return false;
    has_heavier = has_heavier || capacity_of(*holder) > capacity_;
  }
  return has_heavier;
}

double machine::busiest_peer_level(const ring_table& ring) const {
  double level = 0;
  for (const auto& [name, load] : peer_loads_) {
    const ring_node* node = ring.find(name);
    if (takes_part(node)) level = std::max(level, load / capacity_of(*node));
  }
  return level;
}

/// Decides whether the hash is to give us segments. What we shed weighs on all peers, and could
/// make the next of them shed. So only one member of the cluster sheds, and only the busiest.
void machine::shed_or_return(const ring_table& ring) {
  const double fair = usual_ * capacity_;
  double largest = 0;
  unsigned giant_rounds = 0;
  for (auto& [segment, held] : held_) {
    // A segment that all members share weighs on all alike, so it is no reason to shed.
    const bool is_giant = held.part() > fair / 3 && held.width < serving_ &&
                          (held.is_pinned || held.width >= options_.max_width);
    held.giant_rounds = is_giant ? held.giant_rounds + 1 : 0;
    giant_rounds = std::max(giant_rounds, held.giant_rounds);
    largest = std::max(largest, held.part());
  }
  const auto other = std::ranges::find_if(ring.nodes(), [this](const ring_node* node) {
    return takes_part(node) && node->claims.claims_only && node->name != name_;
  });
  const bool other_sheds = other != ring.nodes().end();
  const double busiest_peer = busiest_peer_level(ring) * capacity_;
  if (!shed_) {
    if (options_.may_shed && move_cost_.factor == 1 && !other_sheds &&
        giant_rounds >= rounds_until_shedding_ && is_stuck() && low_load() > busiest_peer) {
      shed_small_segments();
    }
    return;
  }
  // We return only if that would not make us shed again.
  const double load_after = (giant_rounds > 0 ? large_load() : largest) + *shed_ * fair;
  const bool has_room = giant_rounds == 0 || load_after < std::max(fair, busiest_peer);
  calm_rounds_ = has_room ? calm_rounds_ + 1 : 0;
  // Two members shed if they have begun at the same moment, or on two sides of a partition.
  if (other_sheds && (*other)->name < name_) {
    shed_.reset();
  } else if (calm_rounds_ >= rounds_until_return) {
    shed_.reset();
    if (giant_rounds == 0)
      rounds_until_shedding_ = std::min(2 * rounds_until_shedding_, rounds_until_shedding_max);
  }
}

/// Offers can't cure a large segment on top of very many small ones. So we claim the large ones,
/// and let the hash give all others to our peers.
void machine::shed_small_segments() {
  const double fair = usual_ * capacity_;
  std::size_t claimed = claims().segments.size();
  double shed = std::exchange(rest_, {}).value;
  for (auto at = held_.begin(); at != held_.end();) {
    held_segment& held = at->second;
    if (!held.is_claimed && !held.is_pinned && is_large(held) && claimed < claimed_segments_max) {
      held.is_claimed = true;
      ++claimed;
    }
    const bool is_kept = held.is_claimed || held.is_pinned;
    if (!is_kept) shed += held.part();
    at = is_kept ? std::next(at) : held_.erase(at);
  }
  add_load(-shed);
  shed_ = shed / fair;
  calm_rounds_ = 0;
}

/// The greatest level that a taker may end up with, or nothing if the step is no longer of use.
std::optional<double> machine::taker_limit(const step& next, const held_segment& held) const {
  const double level = low_load() / capacity_, relief = held.part() / capacity_;
  if (next.new_width != 0) {
    if (!held.is_claimed && claims().segments.size() >= claimed_segments_max) return std::nullopt;
    // A recruit can pass its own small segments on. That is worth it if we are overloaded, or if
    // the segment has lost holders or has far too few. In a rollout the next loss follows soon.
    // When all loads rise, ours does so before the usual load.
    const double part_max = share_above * std::max(usual_, high_load() / capacity_);
    const bool is_narrow = held.part() > (held.width < held.greatest_width ? 1 : 2) * part_max;
    if (overloaded_rounds_ == 0 && !is_narrow) return usual_ + 2 * margin();
    return std::max(level, usual_) + std::max(relief, is_narrow ? held.part() : 0);
  }
  // If we offered less than the true load, its taker would take the rest for the cost of the move.
  if (held.arriving || held.is_rising) return std::nullopt;
  if (next.displaces) {
    if (large_level() < usual_ + 3 * margin()) return std::nullopt;
    return large_level() - margin();
  }
  if (level < usual_ + margin()) return std::nullopt;
  // A small gain will do now, since the taker may have smaller segments to pass on.
  if (overloaded_rounds_ > rounds_until_stuck && level > usual_ + 3 * margin())
    return level - std::max(margin(), relief / 8);
  if (level - relief < usual_ - 2 * margin()) return std::nullopt;
  return std::max(usual_ + margin(), level - relief);
}

/// Whether nobody knows yet what a move costs, so that we try small segments first.
bool machine::is_probing() const {
  return move_cost_.generation == 0 && probing_rounds_ <= probing_rounds_max;
}

double machine::assumed_cost() const {
  return is_probing() ? assumed_move_cost : move_cost_.factor;
}

/// The greatest level that a taker may have while its caches are cold. At first that is our own, so
/// that no move makes the busiest member busier. A great overload that lasts is worth a higher
/// peak.
double machine::peak_limit() const {
  const double excess = low_load() / capacity_ - usual_;
  const double worth = excess > usual_ / 2 ? std::min(1 + overloaded_rounds_ / 60.0, 5.0) : 1;
  return usual_ + std::max(worth * excess, 2 * margin());
}

/// The best peer that would stay within `limit` with `part` more load, and has not been asked yet.
machine::peer* machine::choose_taker(const ring_table& ring, const step& next, double part,
                                     double limit) {
  const ring_node* self = ring.find(name_);
  if (self == nullptr) return nullptr;
  const bool is_move = next.new_width == 0;
  std::map<std::string_view, int> holders_in_zone;  // Those that will remain.
  if (const claimed_segment* claim = ring.claim_of(next.segment)) {
    for (const ring_node* holder : claim->claimants)
      holders_in_zone[holder->zone] += holder != self ? 1 : 0;
  }
  holders_in_zone[self->zone] += is_move ? 0 : 1;
  for (const peer& each : peers_)
    holders_in_zone[each.zone] += each.has_taken && each.last_offered == next.segment ? 1 : 0;

  const auto level_after = [&](const peer& each) {
    return ((next.displaces ? each.large_load : each.load) + part) / each.capacity;
  };
  const auto preference = [&](const peer& each) {
    return std::tuple(holders_in_zone[each.zone], is_move && each.zone != self->zone,
                      level_after(each));
  };
  // All holders get equal parts, so a lighter recruit may have no room even without small segments.
  // One that warms up will have room soon, and in a rollout there may be no other.
  const held_segment& held = held_.at(next.segment);
  const double next_part = held.load.value / static_cast<double>(held.width + 1);
  const double large_limit = std::max(usual_ + margin(), large_level() - margin());
  const auto is_too_light = [&](const peer& each) {
    return each.capacity < capacity_ && !each.is_warming_up &&
           (each.large_load + next_part) / each.capacity > large_limit;
  };
  // The taker's load is highest just after the move. A recruit may remain the only new holder.
  const bool is_costly = assumed_cost() > 1;
  const double first_part = is_costly ? assumed_cost() * (is_move ? part : next_part) : part;
  const double first_limit = is_costly        ? peak_limit()
                             : next.displaces ? peak_limit() + 2 * margin()
                                              : limit;
  peer* best = nullptr;
  for (peer& each : peers_) {
    if (each.last_offered == next.segment || level_after(each) > limit) continue;
    if ((each.load + first_part) / each.capacity > first_limit) continue;
    if (holding_of(ring, each.name, next.segment).width != 0) continue;
    if (!is_move && is_too_light(each)) continue;
    if (best == nullptr || preference(each) < preference(*best)) best = &each;
  }
  return best;
}

/// Returns the next offer for this step, or nothing if the step is complete or has no taker.
std::optional<question> machine::offer(const ring_table& ring, const step& next) {
  const auto found = held_.find(next.segment);
  if (next.takers == 0 || found == held_.end() || found->second.is_pinned) return std::nullopt;
  held_segment& held = found->second;
  const std::size_t width = next.new_width != 0 ? next.new_width : held.width;
  const double part = held.load.value / static_cast<double>(width);
  auto limit = taker_limit(next, held);
  peer* const taker = limit ? choose_taker(ring, next, part, *limit) : nullptr;
  if (taker == nullptr) return std::nullopt;

  // Our claim must spread before a recruit's, which alone would take the whole segment.
  if (next.new_width != 0) held.is_claimed = true;
  // A taker that must make room refuses if it has taken anything else since it told us its load.
  if (next.displaces) limit = (taker->load + part) / taker->capacity + margin();
  // The taker may have taken other cold segments since it told us its load.
  if (assumed_cost() > 1)
    limit = std::min(*limit, peak_limit() - (assumed_cost() - 1) * part / taker->capacity);
  taker->last_offered = next.segment;
  taker->has_taken = false;
  asked_ = static_cast<std::size_t>(taker - peers_.data());
  --offers_left_;
  const offer_message made{next.segment, width, held.load.value, *limit * taker->capacity};
  return question{std::string(topic), encode(made), {taker->name}};
}

void machine::note_reply(const query_result& replies) {
  const auto taker = peers_.begin() + static_cast<std::ptrdiff_t>(*std::exchange(asked_, {}));
  const auto answer = replies.answers.find(taker->name);
  const auto reply = answer != replies.answers.end() ? decode_reply(answer->second) : std::nullopt;
  if (reply && reply->has_taken) {
    step& done = steps_.front();
    held_segment& held = held_.at(done.segment);
    --done.takers;
    add_load(-held.part());
    if (done.new_width != 0) {
      ++held.width;
      add_load(held.part());
    } else {
      // Without any claim, the segment would go by the hash until gossip has spread the taker's.
      if (held.is_claimed) handed_over_[done.segment] = taker->name;
      held_.erase(done.segment);
    }
  }
  if (!reply || (!reply->takes_offers && !reply->has_taken)) {
    peers_.erase(taker);
  } else {
    taker->load = reply->load;
    taker->large_load = reply->large_load;
    taker->has_taken = reply->has_taken;
  }
}

void machine::ring_changed(const ring_table& ring) {
  std::erase_if(handed_over_, [&](const auto& each) {
    return holding_of(ring, each.second, each.first).width != 0;
  });
}

// Taking.

/// Whether we may wait for this much more load to arrive. If we have next to no load of our own, we
/// may be broken without knowing it yet, so we begin with little.
bool machine::dares_to_take(double part) const {
  if (usual_ == 0) return false;
  const double before = awaited_load(), awaited = (before + part) / (usual_ * capacity_);
  return trust_.allows(awaited) && (before == 0 || awaited < 0.2 || proven_level() > 0.2);
}

std::optional<std::string> machine::answer(const ring_table& ring, std::string_view from,
                                           std::string_view payload) {
  if (payload.empty()) return reply(load(), false);
  const auto offered = decode_offer(payload);
  if (!offered || offered->segment >= ring.points()) return std::nullopt;

  // The taker decides by its own fresh load, so that many givers can't crowd one cool member.
  const double part = offered->load / static_cast<double>(offered->width);
  const holding giver = holding_of(ring, from, offered->segment);
  const bool is_taken =
      takes_offers() && takes_part(ring.find(name_)) && high_load() + part <= offered->limit &&
      dares_to_take(part) && offered->width <= options_.max_width && giver.width != 0 &&
      !giver.is_pinned && giver.width <= options_.max_width &&
      holding_of(ring, name_, offered->segment).width == 0 && !held_.contains(offered->segment) &&
      !handed_over_.contains(offered->segment);
  if (is_taken) {
    held_[offered->segment] = {.load = {offered->load, rounds_averaged},
                               .width = static_cast<std::size_t>(offered->width),
                               .is_claimed = true,
                               .arriving = arrival{},
                               .settling = 2};
    add_load(part);
    ++offers_taken_;
    // An overload that we have accepted is no spike, so we needn't wait to see whether it lasts.
    if (low_load() > (1 + 3 * options_.tolerance) * usual_ * capacity_)
      overloaded_rounds_ = std::max(overloaded_rounds_, rounds_until_stuck - 2);
  }
  return reply(high_load(), is_taken);
}

std::string machine::reply(double load, bool has_taken) const {
  // If a broken member's load counted towards the usual load, all others would seem overloaded.
  const bool is_typical = rounds_ >= 2 && trust_.barred_rounds() == 0;
  return encode(reply_message{load, is_typical, takes_offers(), has_taken, large_load(), order_,
                              move_cost_, is_warming_up_});
}

}  // namespace lifering::balancer_detail
