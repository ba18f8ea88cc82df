#include "cache/group/failure_detector.hpp"

#include <algorithm>

namespace lifering::cache_detail {

void failure_detector::port_closed(const std::string& address, instant dialed) {
  for (auto& [id, peer] : peers_) {
    if (peer.address == address && peer.added_at < dialed && !peer.evidence.port_closed_at)
      peer.evidence.port_closed_at = context_.now;
  }
}

void failure_detector::discount_stall(duration stall) {
  for (auto& [id, peer] : peers_) {
    if (auto& since = peer.awaited_since) since = std::min(*since + stall, context_.now);
    if (auto& since = peer.ack_awaited_since) since = std::min(*since + stall, context_.now);
  }
  if (leaseless_since_) *leaseless_since_ += stall;
}

std::vector<tombstone> failure_detector::failed() {
  const instant now = context_.now;
  // After a time without a lease, which suggests a network outage, remove no unresponsive peer for
  // a while. The links come back one by one, and the nodes that regain a majority first would
  // otherwise remove healthy peers that haven't reconnected yet.
  if (leaseless_since_) {
    no_removal_until_ = std::max(no_removal_until_, now + std::min(2 * (now - *leaseless_since_),
                                                                   context_.reconnect_time()));
  }
  const bool may_remove = lease_.is_held() && now >= no_removal_until_;
  // If gossip still reaches an unresponsive peer, only our link to it may be broken. So we wait
  // long enough to route around that link through another member. A peer that has never responded
  // gets even longer, since a new node has to connect to all members first.
  const duration blocked_time =
      std::min<duration>(2 * context_.reconnect_time(), context_.outage_limit());
  const std::uint32_t round = view_.current().round;
  std::vector<tombstone> found;
  for (const auto& [id, peer] : peers_) {
    if (!peer.evidence.port_closed_at && !peer.awaited_since) continue;
    const bool absent = !gossip_.lists(peer.address);
    const bool has_responded = peer.vote.until != instant{};
    duration allowed = has_responded ? blocked_time : context_.outage_limit();
    if (absent) allowed = context_.settings.lease;
    if (absent && peer.evidence.port_closed_at) {
      found.push_back({id, round, removal_state::ended});
    } else if (peer.awaits_pong_for(allowed, now) && may_remove &&
               !lease_.majority_is_unreachable() && probe_majority()) {
      found.push_back({id, round, removal_state::unreachable});
    }
  }
  return found;
}

// Returns whether a majority of the voters has sent us a message within the last lease period. If
// not, pings the peers, so that a later call can succeed.
//
// Holding a lease doesn't prove this, since in a large group we may get our lease from the oldest
// node alone. A node that reaches only the oldest node must not remove all the others.
bool failure_detector::probe_majority() {
  const instant lately = context_.now - context_.settings.lease;
  if (view_.has_majority([&](const peer_state& peer) { return peer.heard_at > lately; }))
    return true;
  for (auto& [id, peer] : peers_)
    lease_.ping_if_quiet(id, peer);
  return false;
}

// Closed ports and newcomers can also come with a partition, so they get the time in which most
// partitions heal.
bool failure_detector::may_give_up() const {
  if (!lacks_lease_for(context_.settings.lease)) return false;
  const census::count voters = census_.take();
  if (voters.lacks_only_leavers() || (is_overridden_ && voters.is_minority())) return true;
  return lacks_lease_for(context_.outage_limit()) &&
         (context_.may_split() || census_.has_lasting_majority());
}

node_list failure_detector::nodes_to_abandon() {
  if (lease_.is_held() || lease_.is_idle() || (view_.agreed() && view_.current().group_id == 0)) {
    leaseless_since_.reset();
    is_overridden_ = false;
    return {};
  }
  if (!leaseless_since_) leaseless_since_ = context_.now;
  for (auto& [id, peer] : peers_) {
    if (gossip_.lists(peer.address)) peer.evidence.listed_at = context_.now;
  }
  if (!view_.has_quorum_sets() && !view_.agreed()) newcomer_waited_at_ = context_.now;
  if (!may_give_up()) return {};

  node_list lost;
  for (const auto& [id, peer] : peers_) {
    if (!peer.awaits_pong_for(context_.settings.lease, context_.now)) continue;
    // If gossip has listed the peer recently, the outage may be ending, so keep waiting.
    const bool may_return = context_.now < peer.evidence.listed_at + context_.reconnect_time();
    if (may_return && !is_overridden_ && !census_.has_left(peer.address)) return {};
    lost.push_back(id);
  }
  // If we have only just joined and all peers respond to our pings, keep waiting. We then lack a
  // lease because some member is slow to confirm our view, not because of a partition. Serving as a
  // separate minority would only make the other nodes drop their entries.
  if (lost.empty() && context_.now < newcomer_waited_at_ + context_.reconnect_time()) return {};
  for (const auto& [id, removed] : view_.tombstones()) {
    if (!removed.fenced()) lost.push_back(id);
  }
  if (!lost.empty()) leaseless_since_.reset();
  return lost;
}

// Returns the next time at which a peer will have been unresponsive for a lease period, and may be
// removed.
instant failure_detector::next_deadline() const {
  instant next = instant::max();
  for (const auto& [id, peer] : peers_) {
    if (peer.awaited_since && !peer.awaits_pong_for(context_.settings.lease, context_.now))
      next = std::min(next, *peer.awaited_since + context_.settings.lease);
  }
  return next;
}

}  // namespace lifering::cache_detail
