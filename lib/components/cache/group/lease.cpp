#include "cache/group/lease.hpp"

#include <iterator>
#include <vector>

namespace lifering::cache_detail {

void lease::on_ping(node_id from, peer_state& sender, const ping& received) {
  sender.vote.last_pong = pong{received.sent_at};
  sender.vote.awaits_delegation = received.wants_delegation;
  if (received.wants_delegation) need();
  send_pong(from, sender);
}

void lease::on_pong(peer_state& sender, const pong& received) {
  const instant sent = std::min(instant(received.sent_at), context_.now);
  sender.vote.until = std::max(sender.vote.until, sent + context_.settings.lease);
  if (received.delegated_us != 0 && view_.has_quorum_sets()) {
    const duration delegated =
        std::min<duration>(duration(received.delegated_us), context_.settings.lease);
    delegated_until_ = std::max(delegated_until_, sent + delegated);
  }
  has_new_votes_ = true;
}

void lease::on_route_opened(node_id id, peer_state& peer) {
  if (peer.vote.last_pong) routes_.transmit(id, {0, *peer.vote.last_pong});
  send_ping(id, peer);
}

// Finds the latest time until which a majority has granted a lease.
void lease::count_votes() {
  has_new_votes_ = false;
  std::vector<instant> ends{instant::max()};
  for (const auto& [id, peer] : peers_)
    ends.push_back(peer.vote.until);
  std::ranges::sort(ends);
  const auto beyond = std::partition_point(ends.begin(), ends.end(), [&](instant end) {
    if (context_.now < needs_all_votes_until_ && end > ends.front()) return false;
    return view_.has_majority([end](const peer_state& peer) { return peer.vote.until >= end; });
  });
  voted_until_ = beyond == ends.begin() ? instant{} : *std::prev(beyond);
  until_ = std::max(voted_until_, delegated_until_);
}

void lease::discount_stall(duration stall) {
  if (awaited_since_) *awaited_since_ += stall;
  if (needs_all_votes_until_ > context_.now - stall) needs_all_votes_until_ += stall;
  // After a very long pause, our lease needs the votes of all peers for a while, not only of a
  // majority. Most nodes may have been paused with us, and the few others may have begun to serve
  // on their own. We must hear from those before we serve values that may be stale.
  if (stall >= context_.outage_limit())
    needs_all_votes_until_ = context_.now + context_.reconnect_time();
}

void lease::advance() {
  if (has_new_votes_) count_votes();
  if (is_held()) awaited_since_.reset();
}

void lease::give_up() {
  until_ = expected_by_ = {};
  is_idle_ = false;
}

// In a large group, a node stops renewing its lease (becomes idle) while no request needs it. The
// node becomes idle only while it holds a lease, so a node that is isolated keeps pinging. It also
// wakes up when a peer stops responding, because removing that peer requires a lease. And it stays
// awake until removed nodes are fenced, or it would never notice that the majority is lost.
void lease::update_idle_state() {
  const bool wanted = group_is_small() || context_.now < needed_until_ || !view_.all_fenced() ||
                      std::ranges::any_of(peers_, [&](auto& each) {
                        return each.second.awaits_pong_for(context_.settings.lease, context_.now);
                      });
  if (!wanted && is_held()) {
    is_idle_ = true;
  } else if (wanted && is_idle_) {
    is_idle_ = false;
    expected_by_ = context_.now + context_.settings.lease;
    request_delegation();
  }
}

void lease::request_delegation() {
  delegate_reply_by_ = context_.now + std::min<duration>(context_.ping_interval(),
                                                         context_.settings.peer_timeout / 2);
  if (delegate() != view_.self()) peers_.at(delegate()).vote.pinged_at.reset();
}

lease::state lease::current_state() const {
  if (group_is_small()) return state::voting;
  if (is_idle_ || !view_.has_quorum_sets()) return state::idle;
  if (delegate() == view_.self()) return state::voting;
  return context_.now < trusts_delegate_until() ? state::delegated : state::voting;
}

void lease::send_pings() {
  const instant now = context_.now;
  const state current = current_state();
  const bool uses_delegate = current == state::delegated;
  next_ping_ = now + context_.ping_interval();
  if (uses_delegate) next_ping_ = std::min(next_ping_, trusts_delegate_until());

  if (current != state::voting && now >= next_probe_) {
    next_probe_ = now + context_.settings.lease;
    auto next = peers_.upper_bound(last_probed_ != 0 ? last_probed_ : view_.self());
    if (next == peers_.end()) next = peers_.begin();
    last_probed_ = next->first;
    next->second.vote.pinged_at.reset();
  }
  for (auto& [id, peer] : peers_) {
    const std::optional<instant>& pinged_at = peer.vote.pinged_at;
    if (peer.vote.awaits_delegation && voted_until_ >= now + 2 * context_.ping_interval())
      send_pong(id, peer);
    const bool in_doubt = peer.awaited_since || peer.ack_awaited_since || !peer.channel.is_open();
    if (pinged_at && current != state::voting && !in_doubt && !(uses_delegate && id == delegate()))
      continue;
    duration interval = context_.ping_interval();
    // A peer acknowledges our messages when it gets a ping. The last ping may have arrived before
    // those messages, so ping again soon.
    if (peer.ack_awaited_since) interval = std::min(interval, context_.stall_time() / 4);
    // In a large group, an unresponsive peer is pinged only once in each lease period. It may be
    // overloaded, and more pings would add to its load.
    if (peer.awaited_since && !group_is_small()) interval = context_.settings.lease;
    if (!pinged_at || now >= *pinged_at + interval) send_ping(id, peer);
    next_ping_ = std::min(next_ping_, *pinged_at + interval);
  }
}

// Responds to the peer's latest ping. If the peer wants to share our lease, the pong tells it
// how much of our lease is left. We share only a lease that a majority has granted us directly,
// never one that was shared with us. If less than two ping intervals are left, `awaits_delegation`
// stays set, and send_pings() sends another pong once our lease has been renewed.
void lease::send_pong(node_id id, peer_state& peer) {
  if (peer.vote.awaits_delegation) {
    const duration left =
        std::clamp<duration>(voted_until_ - context_.now, {}, context_.settings.lease);
    peer.vote.last_pong->delegated_us = static_cast<std::uint32_t>(left.count());
    peer.vote.awaits_delegation = left < 2 * context_.ping_interval();
  }
  if (peer.channel.is_open()) routes_.transmit(id, {0, *peer.vote.last_pong});
}

void lease::send_ping(node_id id, peer_state& peer) {
  // If the peer is slow to respond or to acknowledge, also send an ack, just to test the connection
  // that we have dialed. A broken connection is noticed only when it carries a message, and the
  // ping doesn't test this one, since pings use the connection that the peer has dialed.
  if (peer.channel.backlog() != 0 ||
      peer.awaits_pong_for(context_.ping_interval() / 2, context_.now))
    peer.channel.send_ack();
  peer.vote.pinged_at = context_.now;
  if (!peer.awaited_since) peer.awaited_since = context_.now;
  if (!peer.ack_awaited_since && peer.channel.backlog() != 0 &&
      context_.source == entry_source::loader) {
    peer.ack_awaited_since = context_.now;
    peer.awaited_ack = peer.channel.last_sent();
  }
  if (peer.channel.is_open()) {
    const bool wants_delegation = id == delegate() && !group_is_small() && !is_idle_;
    routes_.transmit(id,
                     {0, ping{static_cast<std::uint64_t>(context_.now.count()), wants_delegation}});
  }
}

void lease::ping_if_quiet(node_id id, peer_state& peer) {
  if (!peer.awaited_since && context_.now >= peer.heard_at + tick) send_ping(id, peer);
}

bool lease::majority_is_unreachable() const {
  const auto responds = [&](const peer_state& peer) {
    return !peer.awaits_pong_for(context_.settings.peer_timeout, context_.now);
  };
  return view_.has_quorum_sets() && !view_.has_majority(responds);
}

bool lease::poll_timeout() {
  need();
  if (is_held()) return false;
  if (!awaited_since_) awaited_since_ = context_.now;
  return context_.now >= *awaited_since_ + context_.settings.peer_timeout ||
         majority_is_unreachable();
}

}  // namespace lifering::cache_detail
