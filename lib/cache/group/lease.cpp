#include "cache/group/lease.hpp"

#include <iterator>
#include <vector>

namespace lifering::cache_detail {

void lease::on_ping(session_id from, peer& sender, const ping& asked) {
  sender.vote.last_pong = pong{asked.sent_at};
  sender.vote.awaits_loan = asked.borrows;
  if (asked.borrows) need();
  send_pong(from, sender);
}

void lease::on_pong(peer& sender, const pong& answer) {
  const instant sent = std::min(instant(answer.sent_at), shared_.now);
  sender.vote.until = std::max(sender.vote.until, sent + shared_.settings.lease);
  if (answer.lent != 0 && view_.has_quorum_sets()) {
    const duration lent = std::min<duration>(duration(answer.lent), shared_.settings.lease);
    borrowed_until_ = std::max(borrowed_until_, sent + lent);
  }
  has_new_votes_ = true;
}

void lease::on_route_opened(session_id id, peer& other) {
  if (other.vote.last_pong) routes_.transmit(id, {0, *other.vote.last_pong});
  send_ping(id, other);
}

// Finds the latest time until which a majority has granted a lease.
void lease::count_votes() {
  has_new_votes_ = false;
  std::vector<instant> ends{instant::max()};
  for (const auto& [id, other] : peers_)
    ends.push_back(other.vote.until);
  std::ranges::sort(ends);
  const auto beyond = std::partition_point(ends.begin(), ends.end(), [&](instant end) {
    if (shared_.now < needs_all_votes_until_ && end > ends.front()) return false;
    return view_.has_majority([end](const peer& other) { return other.vote.until >= end; });
  });
  voted_until_ = beyond == ends.begin() ? instant{} : *std::prev(beyond);
  until_ = std::max(voted_until_, borrowed_until_);
}

void lease::forgive_stall(duration stall) {
  if (wanted_since_) *wanted_since_ += stall;
  if (needs_all_votes_until_ > shared_.now - stall) needs_all_votes_until_ += stall;
  // If a majority was frozen for this long, the others may have gone on without it. It must not
  // serve its old values before it has had time to hear of that.
  if (stall >= shared_.settings.partition_timeout)
    needs_all_votes_until_ = shared_.now + shared_.reconnect_time();
}

void lease::advance() {
  if (has_new_votes_) count_votes();
  if (is_held()) wanted_since_.reset();
}

void lease::give_up() {
  until_ = presumed_until_ = {};
  rests_ = false;
}

// Only a node that has a lease goes to rest. So one that is cut off stays awake, and knows that it
// can't serve. A silent peer wakes us, since we may be the one who is cut off, or have to remove
// it.
void lease::rest_or_wake() {
  const bool wanted = group_is_small() || shared_.now < needed_until_ ||
                      std::ranges::any_of(peers_, [&](auto& each) {
                        return each.second.silent_for(shared_.settings.lease, shared_.now);
                      });
  if (!wanted && is_held()) {
    rests_ = true;
  } else if (wanted && rests_) {
    rests_ = false;
    presumed_until_ = shared_.now + shared_.settings.lease;
    expect_loan();
  }
}

void lease::expect_loan() {
  waking_until_ =
      shared_.now + std::min<duration>(shared_.ping_interval(), shared_.settings.peer_timeout / 2);
  if (lender() != view_.self()) peers_.at(lender()).vote.pinged.reset();
}

lease::state lease::current_state() const {
  if (group_is_small()) return state::voting;
  if (rests_ || !view_.has_quorum_sets()) return state::resting;
  if (lender() == view_.self()) return state::voting;
  if (shared_.now < loan_runs_low()) return state::borrowing;
  return shared_.now < waking_until_ ? state::waking : state::voting;
}

void lease::send_pings() {
  const instant now = shared_.now;
  const state ours = current_state();
  const bool asks_lender = ours == state::borrowing || ours == state::waking;
  next_ping_ = now + shared_.ping_interval();
  if (asks_lender) next_ping_ = std::min(next_ping_, std::max(loan_runs_low(), waking_until_));

  if (ours != state::voting && now >= next_check_) {
    next_check_ = now + shared_.settings.lease;
    auto next = peers_.upper_bound(last_checked_ != 0 ? last_checked_ : view_.self());
    if (next == peers_.end()) next = peers_.begin();
    last_checked_ = next->first;
    next->second.vote.pinged.reset();
  }
  for (auto& [id, other] : peers_) {
    const std::optional<instant>& pinged = other.vote.pinged;
    if (other.vote.awaits_loan && voted_until_ >= now + 2 * shared_.ping_interval())
      send_pong(id, other);
    const bool in_doubt = other.awaited_since || other.ack_awaited_since || !other.link.is_open();
    if (pinged && ours != state::voting && !in_doubt && !(asks_lender && id == lender())) continue;
    duration interval = shared_.ping_interval();
    // The last ping may have overtaken the messages whose acknowledgement it was to bring.
    if (other.ack_awaited_since) interval = std::min(interval, shared_.stall_time() / 4);
    // If a large group is slow to answer because it is overloaded, we must not add to the load.
    if (other.awaited_since && !group_is_small()) interval = shared_.settings.lease;
    if (!pinged || now >= *pinged + interval) send_ping(id, other);
    next_ping_ = std::min(next_ping_, *pinged + interval);
  }
}

// Answers the peer's latest ping. We lend only what a majority has granted to ourselves. If that is
// too little to last until the peer's next ping, we answer again as soon as we have more.
void lease::send_pong(session_id id, peer& other) {
  if (other.vote.awaits_loan) {
    const duration left =
        std::clamp<duration>(voted_until_ - shared_.now, {}, shared_.settings.lease);
    other.vote.last_pong->lent = static_cast<std::uint32_t>(left.count());
    other.vote.awaits_loan = left < 2 * shared_.ping_interval();
  }
  if (other.link.is_open()) routes_.transmit(id, {0, *other.vote.last_pong});
}

void lease::send_ping(session_id id, peer& other) {
  // Pings travel on the peer's connection. Ours is found broken only if it carries something too.
  if (other.link.backlog() != 0 || other.silent_for(shared_.ping_interval() / 2, shared_.now))
    other.link.send_ack();
  other.vote.pinged = shared_.now;
  if (!other.awaited_since) other.awaited_since = shared_.now;
  if (!other.ack_awaited_since && other.link.backlog() != 0 &&
      shared_.source == entry_source::loader) {
    other.ack_awaited_since = shared_.now;
    other.awaited_ack = other.link.last_sent();
  }
  if (other.link.is_open()) {
    const bool borrows = id == lender() && !group_is_small() && !rests_;
    routes_.transmit(id, {0, ping{static_cast<std::uint64_t>(shared_.now.count()), borrows}});
  }
}

void lease::watch(session_id id, peer& other) {
  if (!other.awaited_since && shared_.now >= other.heard + tick) send_ping(id, other);
}

bool lease::is_cut_off() const {
  const auto answers = [&](const peer& other) {
    return !other.silent_for(shared_.settings.peer_timeout, shared_.now);
  };
  return view_.has_quorum_sets() && !view_.has_majority(answers);
}

bool lease::is_overdue() {
  need();
  if (is_held()) return false;
  if (!wanted_since_) wanted_since_ = shared_.now;
  return shared_.now >= *wanted_since_ + shared_.settings.peer_timeout || is_cut_off();
}

}  // namespace lifering::cache_detail
