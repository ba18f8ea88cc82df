#include "swim/membership/leaver.hpp"

#include <algorithm>
#include <lifering/error.hpp>

namespace lifering::swim {

void leaver::leave(const leave_command& asked) {
  if (is_leaving()) {
    deadline_ = std::min(deadline_, shared_.now + asked.deadline);
    return shared_.out->push(completed{asked.id, errc::busy, 0, "another leave is under way"});
  }
  if (!shared_.running())
    return shared_.out->push(completed{asked.id, errc::stopped, 0, "this member has left"});
  local_.announce_leave();
  id_ = asked.id;
  deadline_ = shared_.now + asked.deadline;
  wanted_ = std::min<std::uint32_t>(shared_.settings.leave_acks, reachable(false));
  if (wanted_ == 0) return finish({});
  notify_peers();
}

std::uint32_t leaver::reachable(bool with_suspects) const {
  // Counts the peers that may still acknowledge. One whose port is closed never will.
  std::uint32_t count = 0;
  for (const row_id id : shared_.table.others()) {
    const bool refused = std::ranges::any_of(
        notices_, [id](const notice& n) { return n.to == id && n.refused && !n.acknowledged; });
    if (!refused && (with_suspects || shared_.table.at(id).alive())) ++count;
  }
  return count;
}

void leaver::on_port_closed(const endpoint& address) {
  if (!is_leaving()) return;
  for (notice& each : notices_) {
    const record_ptr& peer = shared_.table.at(each.to).subject;
    if (peer && peer->address == address) each.refused = true;
  }
  wanted_ = std::min(wanted_, reachable(false));
  if (acknowledged_ >= wanted_) finish({});
}

void leaver::notify_peers() {
  // We ping twice as many peers as we still need acks from, so that a dead one does not delay us.
  const std::size_t fanout = 2 * std::size_t{wanted_ - acknowledged_};
  std::vector<row_id> chosen;
  for (std::size_t draws = 0; chosen.size() < fanout && draws < 8 * fanout; ++draws) {
    const row_id drawn = shared_.random_peer();
    if (drawn == no_row) break;
    const bool done = std::ranges::any_of(notices_, [drawn](const notice& n) {
      return n.to == drawn && (n.acknowledged || n.refused);
    });
    if (done || std::ranges::find(chosen, drawn) != chosen.end()) continue;
    chosen.push_back(drawn);
  }
  // UDP may be blocked, so the third round goes over TCP as well.
  const bool tries_tcp = ++rounds_ == 3;
  for (const row_id to : chosen) {
    const record& peer = *shared_.table.at(to).subject;
    const std::uint64_t sequence = shared_.next_sequence();
    shared_.send_ping(peer, sequence).updates.push_back(shared_.update_of(shared_.self_row));
    notices_.push_back({to, sequence});
    if (!tries_tcp) continue;
    streams_.probe(peer, sequence, [this, sequence](const stream_outcome& how) {
      if (!how.error) on_ack(sequence);
    });
  }
  next_try_ = shared_.now + shared_.ping_timeout();
}

bool leaver::on_ack(std::uint64_t sequence) {
  const auto found = std::ranges::find(notices_, sequence, &notice::sequence);
  if (found == notices_.end()) return false;
  const bool counted = std::ranges::any_of(
      notices_, [&](const notice& n) { return n.to == found->to && n.acknowledged; });
  found->acknowledged = true;
  if (!counted && is_leaving() && ++acknowledged_ >= wanted_) finish({});
  return true;
}

void leaver::advance() {
  if (!is_leaving()) return;
  if (deadline_ <= shared_.now) return finish(errc::timed_out);
  if (next_try_ > shared_.now) return;
  // Peers that have left or failed meanwhile will not answer.
  wanted_ = std::min(wanted_, reachable(true));
  if (acknowledged_ >= wanted_) return finish({});
  notify_peers();
}

void leaver::finish(std::error_code error) {
  shared_.state = run_state::left;
  shared_.out->push(completed{id_, error, acknowledged_, ""});
}

base::time_point leaver::next_deadline() const noexcept {
  return is_leaving() ? std::min(deadline_, next_try_) : base::never;
}

}  // namespace lifering::swim
