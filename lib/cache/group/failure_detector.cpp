#include "cache/group/failure_detector.hpp"

#include <algorithm>

namespace lifering::cache_detail {

void failure_detector::refused(const std::string& address, instant dialed) {
  for (auto& [id, other] : peers_) {
    if (other.address == address && other.added < dialed && !other.evidence.refused_at)
      other.evidence.refused_at = shared_.now;
  }
}

void failure_detector::forgive_stall(duration stall) {
  for (auto& [id, other] : peers_) {
    if (auto& since = other.awaited_since) since = std::min(*since + stall, shared_.now);
    if (auto& since = other.ack_awaited_since) since = std::min(*since + stall, shared_.now);
  }
  if (stuck_since_) *stuck_since_ += stall;
}

std::vector<tombstone> failure_detector::failed() {
  const instant now = shared_.now;
  // After an outage the links come back one by one. Those who regain a majority first must not
  // remove the others for a silence that was everybody's.
  if (stuck_since_) {
    no_removal_until_ = std::max(
        no_removal_until_, now + std::min(2 * (now - *stuck_since_), shared_.reconnect_time()));
  }
  const bool may_remove = lease_.is_held() && now >= no_removal_until_;
  // A peer that gossip still reaches may be behind a broken link, for which relays are tried first.
  // A newcomer gets longer, since it has to connect to everybody.
  const duration blocked_time =
      std::min<duration>(2 * shared_.reconnect_time(), shared_.settings.partition_timeout);
  const std::uint32_t round = view_.current().round;
  std::vector<tombstone> found;
  for (const auto& [id, other] : peers_) {
    if (!other.evidence.refused_at && !other.awaited_since) continue;
    const bool absent = !gossip_.lists(other.address);
    const bool has_answered = other.vote.until != instant{};
    duration allowed = has_answered ? blocked_time : shared_.settings.partition_timeout;
    if (absent) allowed = shared_.settings.lease;
    if (absent && other.evidence.refused_at) {
      found.push_back({id, round, removal_state::ended});
    } else if (other.silent_for(allowed, now) && may_remove && !lease_.is_cut_off() &&
               hears_majority()) {
      found.push_back({id, round, removal_state::silent});
    }
  }
  return found;
}

// A node that borrows its lease pings hardly anybody, so the lease doesn't show that it reaches
// most members. If it has not heard from them lately, it asks now. Otherwise a node that reaches
// only the lender could remove all the others.
bool failure_detector::hears_majority() {
  const instant lately = shared_.now - shared_.settings.lease;
  if (view_.has_majority([&](const peer& other) { return other.heard > lately; })) return true;
  for (auto& [id, other] : peers_)
    lease_.watch(id, other);
  return false;
}

session_list failure_detector::lost_majority() {
  if (lease_.is_held() || lease_.rests() || (view_.agreed() && view_.current().origin == 0)) {
    stuck_since_.reset();
    return {};
  }
  if (!stuck_since_) stuck_since_ = shared_.now;
  for (auto& [id, other] : peers_) {
    if (gossip_.lists(other.address)) other.evidence.announced = shared_.now;
  }
  if (!view_.has_quorum_sets() && !view_.agreed()) newcomer_waited_at_ = shared_.now;
  if (!stuck_for(shared_.settings.partition_timeout)) return {};

  session_list lost;
  for (const auto& [id, other] : peers_) {
    if (!other.silent_for(shared_.settings.lease, shared_.now)) continue;
    // A recent verdict of gossip may only mean that an outage has begun to heal.
    if (shared_.now < other.evidence.announced + shared_.reconnect_time()) return {};
    lost.push_back(id);
  }
  // A newcomer has no lease until all have reported, which one sick member can prevent. If all
  // answer it, the others have their majority, and its branch would only make them drop everything.
  if (lost.empty() && shared_.now < newcomer_waited_at_ + shared_.reconnect_time()) return {};
  for (const auto& [id, gone] : view_.tombstones()) {
    if (!gone.fenced()) lost.push_back(id);
  }
  if (!lost.empty()) stuck_since_.reset();
  return lost;
}

// A peer may be removed after a lease of silence.
instant failure_detector::next_deadline() const {
  instant next = instant::max();
  for (const auto& [id, other] : peers_) {
    if (other.awaited_since && !other.silent_for(shared_.settings.lease, shared_.now))
      next = std::min(next, *other.awaited_since + shared_.settings.lease);
  }
  return next;
}

}  // namespace lifering::cache_detail
