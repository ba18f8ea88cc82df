#include "balancer/own_segments.hpp"

#include <chrono>
#include <lifering/ring/claims.hpp>
#include <utility>

#include "balancer/assignment.hpp"

namespace lifering::balancer_detail {
namespace {

/// Loads are smoothed by moving averages over about this many rounds.
constexpr unsigned rounds_averaged = 4;
/// A segment's load is measured separately if it exceeds this fraction of our load. That bounds the
/// number of entries in `tracked_`.
constexpr double least_tracked_fraction = 0.001;

// When a claim is withdrawn.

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

}  // namespace

void moving_average::add(double sample, double least_jump) {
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

own_segments::own_segments(std::string name, const balancer_options& options,
                           const cluster_load& cluster)
    : name_(std::move(name)),
      options_(options),
      cluster_(cluster),
      cache_wait_rounds_(min_cache_wait_rounds) {}

// Measuring.

std::optional<arrival_report> own_segments::end_round(const ring_table& ring,
                                                      std::span<const segment_load> loads,
                                                      bool is_paused) {
  counted_load_ = 0;
  for (const segment_load& each : loads)
    counted_load_ += each.load;
  std::optional<arrival_report> report;
  if (takes_part_in_balancing(ring.find(name_))) {
    // When traffic returns after an idle time, the old averages are useless, so we restart them.
    // The segments that were moved to us stay with us.
    if (has_measured() && average_load_ < options_.min_load &&
        counted_load_ > 2 * options_.min_load) {
      rounds_ = untracked_load_.samples = 0;
      for (auto& [segment, tracked] : tracked_)
        tracked.load.samples = 0;
    }
    // Ignore the first round's counts, because we served requests for only a part of that round.
    if (++rounds_ > 1) report = measure(ring, loads, is_paused);
  } else {
    rounds_ = 0;
    average_load_ = latest_load_ = cold_cache_load_ = 0;
    untracked_load_ = {};
    tracked_.clear();
  }
  handed_off_.clear();
  return report;
}

/// Updates the average load of each segment in `tracked_`, and our total load. It stops tracking
/// the segments that have little load or that we no longer serve.
std::optional<arrival_report> own_segments::measure(const ring_table& ring,
                                                    std::span<const segment_load> loads,
                                                    bool is_paused) {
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
  std::optional<arrival_report> report;
  if (cluster_.usual_load() > 0) report = check_arrivals(ring, counted);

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
      if (!is_paused && should_withdraw(tracked, assigned.rank)) tracked.is_claimed = false;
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
  return report;
}

/// For each segment that we have just taken over, compares the load that we measure with the load
/// that the previous member has stated.
///   - If we measure far less, requests may not be reaching us, so we give the segment back.
///   - If we measure far more, our caches are probably cold, so we keep using the stated load for a
///     while. Passing the segment on would only cause cold caches on another member.
arrival_report own_segments::check_arrivals(const ring_table& ring,
                                            const std::map<std::uint32_t, double>& counted) {
  // A new segment's load counts as missing if we measure less than this fraction of the expected
  // load. If our other segments bring little load too, we are probably broken, and use 40 %.
  // Otherwise we use 15 %, because requests may just be cheaper here than on the previous member.
  // Evidence: the test "a faulty member that counts a quarter of its load does not attract
  // tenants".
  const double missing_below = proven_relative_load() < 0.5 ? 0.4 : 0.15;
  const auto max_low_rounds = std::max<std::int64_t>(2, arrival_timeout / options_.interval);
  arrival_report report;
  bool has_stayed_high = false;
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
      report.missing += share;
      tracked_.erase(at);
      continue;
    }
    if (!has_arrived_before) {
      report.arrived += share;
      report.measured += load * share / max_share;
    }
    const bool is_costly = load > costly_factor * max_share;
    if (is_costly && ++tracked.arrival->costly_rounds <= cache_wait_rounds_) continue;
    if (is_costly) has_stayed_high = true;
    tracked.arrival.reset();
  }
  // If a load has stayed high, the caches may warm slowly, so we wait twice as long the next time.
  // Evidence: the test "the load settles even if caches take almost seven minutes to warm".
  if (has_stayed_high)
    cache_wait_rounds_ = std::min(2 * cache_wait_rounds_, 64 * min_cache_wait_rounds);
  report.has_cold_cache = std::ranges::any_of(tracked_, [](const auto& each) {
    return each.second.arrival && each.second.arrival->costly_rounds > 0;
  });
  return report;
}

void own_segments::shorten_cache_wait() {
  cache_wait_rounds_ = std::max(cache_wait_rounds_ / 2, min_cache_wait_rounds);
}

/// Whether the segment has so little load that its original owner could have it back or, if it is
/// shared, that one member fewer would do. The thresholds are half of those for moving or sharing a
/// segment, so that it doesn't go back and forth.
bool own_segments::is_cold(const tracked_segment& tracked) const {
  if (tracked.fan_out == 1)
    return tracked.load.value < least_claimed_fraction / 2 * cluster_.usual_load();
  const double share_without_one = tracked.load.value / static_cast<double>(tracked.fan_out - 1);
  return share_without_one < largest_share_fraction / 2 * cluster_.usual_load();
}

/// Whether we should withdraw our claim, that is, stop requesting this segment. We do so if
/// too many members share the segment, or if it has long had little load. In the second case only
/// the last of its members withdraws, so that they don't all withdraw together. `rank` is our
/// position among them.
bool own_segments::should_withdraw(const tracked_segment& tracked, std::size_t rank) const {
  const bool is_idle =
      counted_load_ < options_.min_load && cluster_.usual_load() < 2 * options_.min_load;
  const unsigned wait = is_idle               ? idle_rounds_until_withdrawal
                        : tracked.fan_out > 1 ? shared_rounds_until_withdrawal
                                              : rounds_until_withdrawal;
  return rank >= options_.max_width || (rank == tracked.fan_out - 1 && tracked.cold_rounds >= wait);
}

unsigned own_segments::count_hot_rounds() {
  unsigned hot_rounds = 0;
  for (auto& [segment, tracked] : tracked_) {
    // A segment is a reason to evacuate if it takes over a third of our ideal load and may not be
    // shared any further. One that all members share doesn't count, since it loads them all alike.
    const bool is_hot = tracked.share() > cluster_.fair_load() / 3 &&
                        tracked.fan_out < cluster_.serving_members() &&
                        (tracked.is_pinned || tracked.fan_out >= options_.max_width);
    tracked.hot_rounds = is_hot ? tracked.hot_rounds + 1 : 0;
    hot_rounds = std::max(hot_rounds, tracked.hot_rounds);
  }
  return hot_rounds;
}

// Gaining and losing segments.

void own_segments::add_load(double change) {
  average_load_ += change;
  latest_load_ += change;
}

void own_segments::accept(const offer_message& offer) {
  tracked_[offer.segment] = {.load = {offer.load, rounds_averaged},
                             .fan_out = static_cast<std::size_t>(offer.fan_out),
                             .is_claimed = true,
                             .arrival = pending_arrival{}};
  add_load(tracked_.at(offer.segment).share());
}

void own_segments::add_sharer(std::uint32_t segment) {
  tracked_segment& tracked = tracked_.at(segment);
  add_load(-tracked.share());
  ++tracked.fan_out;
  add_load(tracked.share());
}

void own_segments::hand_off(std::uint32_t segment, const std::string& target) {
  // We keep claiming the segment in our member record until the ring shows the peer's claim. If
  // no member claimed it for a moment, the segment would briefly return to its original owner.
  if (tracked_.at(segment).is_claimed) handed_off_[segment] = target;
  give_up(segment);
}

void own_segments::give_up(std::uint32_t segment) {
  add_load(-tracked_.at(segment).share());
  tracked_.erase(segment);
}

double own_segments::give_up_small_segments() {
  std::size_t claimed = claims().size();
  double given_up = std::exchange(untracked_load_, {}).value;
  for (auto at = tracked_.begin(); at != tracked_.end();) {
    tracked_segment& tracked = at->second;
    if (!tracked.is_claimed && !tracked.is_pinned && is_large(tracked) &&
        claimed < max_claimed_segments) {
      tracked.is_claimed = true;
      ++claimed;
    }
    const bool is_kept = tracked.is_claimed || tracked.is_pinned;
    if (!is_kept) given_up += tracked.share();
    at = is_kept ? std::next(at) : tracked_.erase(at);
  }
  add_load(-given_up);
  return given_up;
}

void own_segments::ring_changed(const ring_table& ring) {
  std::erase_if(handed_off_, [&](const auto& each) {
    return assignment_of(ring, each.second, each.first).fan_out != 0;
  });
}

std::vector<std::uint32_t> own_segments::claims() const {
  std::vector<std::uint32_t> segments;
  for (const auto& [segment, tracked] : tracked_) {
    if (tracked.is_claimed) segments.push_back(segment);
  }
  for (const auto& [segment, target] : handed_off_)
    segments.push_back(segment);
  std::ranges::sort(segments);
  return segments;
}

// Our load.

double own_segments::high_load(double move_cost_factor) const {
  return std::max(average_load_, latest_load_) +
         std::max(cold_cache_load_, (move_cost_factor - 1) * awaited_load());
}

double own_segments::large_load() const {
  double sum = 0;
  for (const auto& [segment, tracked] : tracked_)
    sum += is_large(tracked) ? tracked.share() : 0;
  return sum;
}

double own_segments::awaited_load() const {
  double sum = 0;
  for (const auto& [segment, tracked] : tracked_)
    sum += tracked.arrival && tracked.arrival->costly_rounds == 0 ? tracked.share() : 0;
  return sum;
}

}  // namespace lifering::balancer_detail
