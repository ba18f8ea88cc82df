#include "swim/membership/leaver.hpp"

#include <algorithm>
#include <lifering/error.hpp>

namespace lifering::swim {

void leaver::leave(const leave_command& command) {
  if (is_leaving()) {
    deadline_ = std::min(deadline_, shared_.now() + command.deadline);
    return shared_.emit(
        completed{command.id, errc::busy, 0, "another leave is already in progress"});
  }
  if (!shared_.running())
    return shared_.emit(completed{command.id, errc::stopped, 0, "this member has left"});
  local_.announce_leave();
  command_ = command.id;
  deadline_ = shared_.now() + command.deadline;
  if (acks_missing() == 0 || shared_.awaits_name()) return finish({});
  notify_peers();
}

bool leaver::has_acknowledged(member_index peer) const {
  return std::ranges::any_of(
      pings_, [peer](const leave_ping& sent) { return sent.to == peer && sent.acknowledged; });
}

bool leaver::has_closed_port(member_index peer) const {
  return std::ranges::any_of(
      pings_, [peer](const leave_ping& sent) { return sent.to == peer && sent.port_closed; });
}

std::uint32_t leaver::acks_missing() const {
  // Only peers that are still running can spread the news, so only their acks count. A suspect may
  // have merely lost a few packets, so it gets a few rounds, including the one over TCP.
  // Evidence: the scenario leaver-suspects-its-peer.
  const bool with_suspects = rounds_ <= tcp_round;
  std::uint32_t running = 0;
  std::uint32_t informed = 0;
  for (const member_index id : shared_.table.others()) {
    if (has_closed_port(id) || !(with_suspects || shared_.is_alive(id))) continue;
    ++running;
    if (has_acknowledged(id)) ++informed;
  }
  const auto needed = std::min<std::uint32_t>(shared_.settings.leave_acks, running);
  return needed - std::min(needed, informed);
}

void leaver::on_port_closed(const endpoint& address) {
  if (!is_leaving()) return;
  // Evidence: the test "a leave does not wait for a peer whose port is closed".
  for (leave_ping& sent : pings_) {
    const record_ptr& peer = shared_.table.at(sent.to).record;
    if (peer && peer->address == address) sent.port_closed = true;
  }
  if (acks_missing() == 0) finish({});
}

void leaver::notify_peers() {
  // We ping twice as many peers as we still need acks from, so that a dead one does not delay us.
  const std::size_t fanout = 2 * std::size_t{acks_missing()};
  std::vector<member_index> chosen;
  for (std::size_t draws = 0; chosen.size() < fanout && draws < 8 * fanout; ++draws) {
    const member_index drawn = shared_.random_peer();
    if (drawn == no_member) break;
    if (has_acknowledged(drawn) || has_closed_port(drawn)) continue;
    if (std::ranges::find(chosen, drawn) != chosen.end()) continue;
    chosen.push_back(drawn);
  }
  // UDP may be blocked, so one round goes over TCP as well.
  // Evidence: the test "a member whose UDP is blocked completes its leave over TCP".
  const bool tries_tcp = ++rounds_ == tcp_round;
  for (const member_index to : chosen) {
    const record& peer = shared_.record_of(to);
    const std::uint64_t sequence = shared_.next_sequence();
    packet& sent = shared_.send_ping(peer, sequence);
    sent.updates.push_back(shared_.own_update());
    // We may be the only member that has heard of another's leave.
    // Evidence: the scenario two-leave-together.
    shared_.piggyback(sent, to);
    pings_.push_back({to, sequence});
    if (!tries_tcp) continue;
    streams_.probe(peer, sequence, [this, sequence](const stream_outcome& outcome) {
      if (!outcome.error) on_ack(sequence);
    });
  }
  next_try_ = shared_.now() + shared_.ping_timeout();
}

bool leaver::on_ack(std::uint64_t sequence) {
  const auto found = std::ranges::find(pings_, sequence, &leave_ping::sequence);
  if (found == pings_.end()) return false;
  const bool counted = has_acknowledged(found->to);
  found->acknowledged = true;
  if (counted || !is_leaving()) return true;
  ++acks_received_;
  if (acks_missing() == 0) finish({});
  return true;
}

void leaver::advance() {
  if (!is_leaving()) return;
  if (deadline_ <= shared_.now()) return finish(errc::timed_out);
  if (next_try_ > shared_.now()) return;
  if (acks_missing() == 0) return finish({});
  notify_peers();
}

void leaver::finish(std::error_code error) {
  local_.finish_leave();
  shared_.emit(completed{command_, error, acks_received_, ""});
}

base::time_point leaver::next_deadline() const noexcept {
  return is_leaving() ? std::min(deadline_, next_try_) : base::never;
}

}  // namespace lifering::swim
