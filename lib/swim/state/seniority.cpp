#include "swim/state/seniority.hpp"

#include <algorithm>
#include <chrono>

#include "base/check.hpp"

namespace lifering::swim {
namespace {

/// The milliseconds from `since` to `at`, plus 1. Returns 0, which means "not begun", if `since` is
/// later than `at`.
std::uint64_t age_ms(base::time_point since, base::time_point at) noexcept {
  return at < since ? 0 : base::to_milliseconds(at - since) + 1;
}

/// Compares our age, which counts from `since`, with a peer's. The peer has read its clock at some
/// time between `sent_at` and `now`. Each side concludes only what holds for all of those times, so
/// the two never both win or both lose.
conflict_result compare_ages(base::time_point& since, std::uint64_t peer_age_ms,
                             base::time_point sent_at, base::time_point now,
                             base::rng& random) noexcept {
  if (peer_age_ms == 0 || peer_age_ms < age_ms(since, sent_at)) return conflict_result::won;
  if (peer_age_ms > age_ms(since, now)) return conflict_result::lost;
  // The ages are too close to tell. Each side resets its age (`since`) with a probability of 1/2,
  // which soon breaks the tie. A slow response doesn't show a tie, only that the peer was paused.
  constexpr std::chrono::seconds max_round_trip{2};
  if (now - sent_at < max_round_trip && random.chance(1, 2)) since = now;
  return conflict_result::undecided;
}

/// Whether a process was serving before a cluster existed. The founder of a cluster can seem a
/// little older than the cluster, because of latency and because clocks drift by up to 0.1 %.
/// Evidence: the scenario replaced-in-a-pair.
bool predates_cluster(process_rank process, std::uint64_t cluster_age_ms) noexcept {
  const std::uint64_t margin_ms = process.is_confirmed ? 2000 + cluster_age_ms / 1000 : 0;
  return process.age_ms > cluster_age_ms && process.age_ms - cluster_age_ms > margin_ms;
}

}  // namespace

void seniority::propose(base::time_point now) noexcept {
  LIFERING_CHECK(is_waiting());
  stage_ = stage::proposing;
  proposed_at_ = now;
}

void seniority::establish(base::time_point now) noexcept {
  LIFERING_CHECK(is_proposing());
  stage_ = stage::established;
  established_at_ = now;
}

void seniority::confirm(base::time_point now) noexcept {
  // A proposal that no seed had accepted must not make us senior to the members that we join.
  if (!is_established()) proposed_at_ = established_at_ = now;
  stage_ = stage::confirmed;
  cluster_proposed_at_ = std::min(cluster_proposed_at_, proposed_at_);
}

void seniority::on_peer(rank peer, base::time_point now) noexcept {
  if (peer.is_starting) return;
  has_met_established_peer_ = true;
  constexpr std::uint64_t max_age_ms = std::uint64_t{1} << 40;  // 35 years; more could overflow.
  const std::chrono::milliseconds age(static_cast<std::int64_t>(std::min(peer.age_ms, max_age_ms)));
  cluster_proposed_at_ = std::min(cluster_proposed_at_, now - age);
}

rank seniority::cluster_rank(base::time_point now) const noexcept {
  if (!is_confirmed()) return {!is_established(), age_ms(proposed_at_, now)};
  return {false, base::to_milliseconds(now - cluster_proposed_at_) + 1};
}

process_rank seniority::own_rank(base::time_point now, bool is_accepted) const noexcept {
  if (!is_established()) return {};
  return {age_ms(established_at_, now), cluster_rank(now).age_ms, is_confirmed(), is_accepted};
}

conflict_result seniority::compare_with_seed(rank peer, base::time_point sent_at,
                                             base::time_point now, base::rng& random) noexcept {
  if (is_confirmed() || (is_established() && peer.is_starting)) return conflict_result::won;
  if (!is_established() && !peer.is_starting) return conflict_result::lost;
  const conflict_result result = compare_ages(proposed_at_, peer.age_ms, sent_at, now, random);
  // An older proposal may itself lose to a third one, so we only wait for its outcome.
  return result == conflict_result::lost && peer.is_starting ? conflict_result::undecided : result;
}

name_conflict_result seniority::compare_with_rival(process_rank peer, base::time_point sent_at,
                                                   base::time_point now,
                                                   base::rng& random) noexcept {
  // A process that is not serving reports the age 0, and cannot take our name.
  if (peer.age_ms == 0) return name_conflict_result::keep;
  if (!is_established()) return name_conflict_result::yield;
  // A process that was serving before the other one's cluster existed keeps the name.
  // Evidence: the scenario duplicate-admitted-first.
  if (predates_cluster(peer, cluster_rank(now).age_ms)) return name_conflict_result::yield;
  // Evidence: the scenario duplicate-behind-a-newcomer.
  if (predates_cluster(own_rank(sent_at, false), peer.cluster_age_ms))
    return name_conflict_result::keep;
  const conflict_result by_age = compare_ages(established_at_, peer.age_ms, sent_at, now, random);
  if (by_age == conflict_result::undecided) return name_conflict_result::keep;
  // Evidence: the scenario replaced-in-a-pair.
  if (by_age == conflict_result::won) return name_conflict_result::keep_if_accepted;
  // The other process is older, so it wins if a peer still accepts it as a member.
  // Evidence: the scenarios duplicate-admitted-by-newcomer and replaced-seed-resumes.
  return peer.is_accepted ? name_conflict_result::yield : name_conflict_result::keep;
}

}  // namespace lifering::swim
