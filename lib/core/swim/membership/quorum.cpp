#include "swim/membership/quorum.hpp"

#include <algorithm>
#include <utility>

namespace lifering::swim {

bool quorum_tracker::suffice(const auto& peers) const noexcept {
  std::int64_t missing = *shared_.settings.quorum;
  const auto completes_quorum = [&](member_index id) {
    return shared_.is_present(id) && !shared_.record_of(id).weight.owns_nothing() && --missing == 0;
  };
  if (!shared_.self()->weight.owns_nothing()) --missing;
  return missing <= 0 || std::ranges::any_of(peers, completes_quorum);
}

bool quorum_tracker::is_met() const noexcept {
  if (!shared_.settings.quorum) return true;
  const bool is_isolated =
      shared_.connectivity() == connectivity::isolated && shared_.now() >= isolation_deadline_;
  const bool has_no_contact = is_isolated || shared_.now() >= call_.deadline;
  return suffice(shared_.table.others().first(has_no_contact ? 0 : shared_.peer_count()));
}

void quorum_tracker::update() {
  const bool met = is_met();
  if (std::exchange(was_met_, met) != met) shared_.emit(quorum_changed{});
  is_overridden_ = is_overridden_ && shared_.seniority.is_established() && !met;
}

bool quorum_tracker::on_ack(std::uint64_t sequence, member_index peer) {
  if (sequence != call_.sequence) return false;
  on_response(peer, sequence);
  return true;
}

void quorum_tracker::on_response(member_index peer, std::uint64_t sequence) {
  unresponsive_.erase(peer);
  if (!call_.sequence || sequence < *call_.sequence) return;
  if (shared_.is_present(peer)) call_.responders.insert(peer);
  if (suffice(call_.responders)) end_roll_call();
}

void quorum_tracker::end_roll_call() {
  if (shared_.now() < call_.deadline || call_.repeat_end != base::never) {
    call_ = {};
    return;
  }
  // The responses may be old, or have waited in a paused peer's socket. So we ask once more before
  // we take our keys back. Evidence: the scenario quorum-late-responses.
  repeat_roll_call();
  ping_peers(*call_.sequence);
}

void quorum_tracker::repeat_roll_call() {
  call_ = {shared_.next_sequence(), shared_.now() + shared_.probe_interval(), call_.deadline,
           shared_.now() + response_time()};
}

base::duration quorum_tracker::response_time() const noexcept {
  return std::max<base::duration>(detector_.isolation_time() / 2, shared_.timing.tolerated_outage);
}

void quorum_tracker::on_probe_failed(member_index peer) {
  if (shared_.settings.quorum > 1u) unresponsive_.insert(peer);
}

void quorum_tracker::on_new_peer() noexcept {
  constexpr int rounds = 4;
  if (shared_.now() < call_.deadline) {
    call_.deadline = std::max(call_.deadline, shared_.now() + rounds * shared_.probe_interval());
  } else {
    call_.next_round = std::min(call_.next_round, shared_.now() + shared_.probe_interval() / 5);
  }
  if (shared_.now() < isolation_deadline_) isolation_deadline_ = base::never;
}

void quorum_tracker::ping_peers(std::uint64_t sequence, const std::set<member_index>& except) {
  const bool is_udp_blocked = std::ranges::any_of(shared_.blocked_paths(), [this](auto& path) {
    return path.protocol == transport_protocol::udp &&
           path.seen + 2 * detector_.isolation_time() > shared_.now();
  });
  for (const member_index id : shared_.table.others()) {
    if (except.contains(id)) continue;
    shared_.send_ping(shared_.record_of(id), sequence);
    // Evidence: the scenario quorum-without-datagrams.
    if (!is_udp_blocked) continue;
    streams_.probe(shared_.record_of(id), sequence, [=, this](const stream_outcome& outcome) {
      if (!outcome.error) on_ack(sequence, id);
    });
  }
}

void quorum_tracker::advance() {
  if (!shared_.settings.quorum) return;
  // We may seem isolated only because our last few probes all went to failed members, so we ask
  // every peer first. Evidence: the scenario quorum-exactly-survives.
  if (shared_.connectivity() != connectivity::isolated) {
    isolation_deadline_ = base::never;
  } else if (isolation_deadline_ == base::never) {
    isolation_deadline_ = shared_.now() + 2 * shared_.probe_interval();
    ping_peers(shared_.next_sequence());
  }
  if (shared_.settings.quorum > 1u) advance_roll_call();
}

void quorum_tracker::advance_roll_call() {
  std::erase_if(unresponsive_, [this](member_index id) { return !shared_.is_present(id); });
  // Gossip that refills our member list doesn't show that we can be heard, so a list that has
  // become too short counts as a failed roll call. Evidence: the scenario
  // quorum-refilled-by-gossip.
  const bool lists_enough = suffice(shared_.table.others());
  const bool is_established = shared_.seniority.is_established();
  if (std::exchange(listed_enough_, lists_enough && is_established) && !lists_enough)
    call_ = {shared_.next_sequence(), shared_.now(), shared_.now()};
  // A peer that can't hear us still ends our suspicion with any update of its record, so it must
  // respond too. Evidence: the scenario quorum-peer-updates-itself.
  const bool has_suspicions = detector_.suspicions() > 0;
  if (!has_suspicions) {
    for (const member_index id : unresponsive_)
      shared_.request_probe(id);
  }
  // Poor health delays our probes, so we can't wait for one to fail. Evidence: the scenario
  // quorum-slow-probes.
  const bool has_doubts = !unresponsive_.empty() || shared_.health.score() > 0;
  // Only responses end a roll call that has failed. Evidence: the scenario
  // damped-and-needed-but-cannot-send.
  const bool is_needless = !has_suspicions && !has_doubts && shared_.now() < call_.deadline;
  // Peers ignore a process that waits for its name. Evidence: the scenario
  // quorum-after-name-conflict.
  if (is_needless || !shared_.running() || shared_.awaits_name()) {
    call_ = {};
  } else if (!call_.sequence && has_doubts) {
    // An ordinary failure is over before the first round.
    const base::time_point first_round = shared_.now() + detector_.isolation_time() / 4;
    call_ = {shared_.next_sequence(), first_round, first_round + response_time()};
  } else if (call_.next_round <= shared_.now()) {
    if (call_.repeat_end <= shared_.now()) repeat_roll_call();
    call_.next_round = shared_.now() + shared_.probe_interval();
    if (suffice(call_.responders)) return end_roll_call();  // A responder has gained a weight.
    if (shared_.now() < isolation_deadline_) ping_peers(*call_.sequence, call_.responders);
  }
}

}  // namespace lifering::swim
