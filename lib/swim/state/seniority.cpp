#include "swim/state/seniority.hpp"

#include <algorithm>
#include <chrono>

#include "base/check.hpp"

namespace lifering::swim {

void seniority::claim(base::time_point now) noexcept {
  LIFERING_CHECK(is_waiting());
  stage_ = stage::claiming;
  claimed_at_ = now;
}

void seniority::establish() noexcept {
  LIFERING_CHECK(is_claiming());
  stage_ = stage::established;
}

void seniority::confirm(base::time_point now) noexcept {
  // A claim that no seed had accepted must not make us senior to the members that we join.
  if (!is_established()) claimed_at_ = now;
  stage_ = stage::confirmed;
  cluster_claimed_at_ = std::min(cluster_claimed_at_, claimed_at_);
}

void seniority::on_peer(rank peer, base::time_point now) noexcept {
  if (peer.is_starting) return;
  has_met_established_peer_ = true;
  constexpr std::uint64_t max_age_ms = std::uint64_t{1} << 40;  // 35 years; more could overflow.
  const std::chrono::milliseconds age(static_cast<std::int64_t>(std::min(peer.age_ms, max_age_ms)));
  cluster_claimed_at_ = std::min(cluster_claimed_at_, now - age);
}

rank seniority::cluster_rank(base::time_point now) const noexcept {
  if (!is_confirmed()) return {!is_established(), age_ms(now)};
  return {false, base::to_milliseconds(now - cluster_claimed_at_) + 1};
}

std::uint64_t seniority::age_ms(base::time_point at) const noexcept {
  return at < claimed_at_ ? 0 : base::to_milliseconds(at - claimed_at_) + 1;
}

conflict_result seniority::compare_with_seed(rank peer, base::time_point sent_at,
                                             base::time_point now, base::rng& random) noexcept {
  if (is_confirmed() || (is_established() && peer.is_starting)) return conflict_result::won;
  if (!is_established() && !peer.is_starting) return conflict_result::lost;
  const conflict_result result = compare_ages(peer.age_ms, sent_at, now, random);
  // An older claim may itself lose to a third one, so we only wait for its outcome.
  return result == conflict_result::lost && peer.is_starting ? conflict_result::undecided : result;
}

conflict_result seniority::compare_with_duplicate(std::uint64_t peer_age_ms,
                                                  base::time_point sent_at, base::time_point now,
                                                  base::rng& random) noexcept {
  if (is_established()) return compare_ages(peer_age_ms, sent_at, now, random);
  return peer_age_ms > 0 ? conflict_result::lost : conflict_result::undecided;
}

// The peer has read its clock at some time between `sent_at` and `now`. Each side concludes only
// what holds for all of those times, so the two never both win or both lose.
conflict_result seniority::compare_ages(std::uint64_t peer_age_ms, base::time_point sent_at,
                                        base::time_point now, base::rng& random) noexcept {
  if (peer_age_ms == 0 || peer_age_ms < age_ms(sent_at)) return conflict_result::won;
  if (peer_age_ms > age_ms(now)) return conflict_result::lost;
  // The ages are too close to tell. Each side tosses a coin for whether it starts counting anew,
  // which soon breaks the tie. A slow response doesn't show a tie, only that the peer was paused.
  constexpr std::chrono::seconds max_round_trip{2};
  if (now - sent_at < max_round_trip && random.chance(1, 2)) claimed_at_ = now;
  return conflict_result::undecided;
}

}  // namespace lifering::swim
