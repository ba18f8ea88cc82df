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

}  // namespace

void seniority::propose(base::time_point now) noexcept {
  LIFERING_CHECK(is_waiting());
  stage_ = stage::proposing;
  proposed_at_ = now;
}

void seniority::establish(base::time_point now) noexcept {
  LIFERING_CHECK(is_proposing());
  stage_ = stage::established;
  on_admitted(now);
}

void seniority::confirm(base::time_point now) noexcept {
  // A proposal that no seed had accepted must not make us senior to the members that we join.
  if (!is_established()) proposed_at_ = now;
  on_admitted(now);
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

std::uint64_t seniority::own_age_ms(base::time_point now) const noexcept {
  return age_ms(named_at_, now);
}

conflict_result seniority::compare_with_seed(rank peer, base::time_point sent_at,
                                             base::time_point now, base::rng& random) noexcept {
  if (is_confirmed() || (is_established() && peer.is_starting)) return conflict_result::won;
  if (!is_established() && !peer.is_starting) return conflict_result::lost;
  const conflict_result result = compare_ages(proposed_at_, peer.age_ms, sent_at, now, random);
  // An older proposal may itself lose to a third one, so we only wait for its outcome.
  return result == conflict_result::lost && peer.is_starting ? conflict_result::undecided : result;
}

conflict_result seniority::compare_with_rival(std::uint64_t rival_age_ms, base::time_point sent_at,
                                              base::time_point now, base::rng& random) noexcept {
  return compare_ages(named_at_, rival_age_ms, sent_at, now, random);
}

}  // namespace lifering::swim
