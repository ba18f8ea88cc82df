#include "swim/watch/exit_checker.hpp"

#include <algorithm>
#include <chrono>
#include <lifering/error.hpp>
#include <utility>

namespace lifering::swim {

void exit_checker::check_reports() {
  for (update& each : detector_.take_exit_reports()) {
    const member_index id = shared_.find_epoch(each.member_name(), each.member_epoch());
    if (shared_.is_present(id)) begin(id, std::move(each));
  }
}

void exit_checker::begin(member_index id, std::optional<update> report) {
  const record_ptr& target = shared_.table.at(id).record;
  const auto is_same = [&](const check& each) { return shared_.find_epoch(*each.target) == id; };
  if (!shared_.running() || std::ranges::any_of(checks_, is_same)) return;
  const base::duration timeout = shared_.ping_timeout(id);
  // A dying process closes its sockets one by one, so the watcher's first ping may still be
  // received.
  const base::duration first_pause = report ? timeout
                                            : std::chrono::microseconds(std::max<std::uint32_t>(
                                                  500, 2 * shared_.table.at(id).round_trip));
  checks_.push_back({.target = target,
                     .report = std::move(report),
                     .sequence = shared_.next_sequence(),
                     .deadline = shared_.now() + std::max(shared_.probe_timeout(), 3 * timeout),
                     .next_try = shared_.now() + first_pause,
                     .pause = first_pause});
  try_ports(checks_.back());
}

void exit_checker::try_ports(check& pending) {
  // A host sends only a few ICMP errors at a time, and all peers ping it together. So they connect
  // too.
  if (!pending.is_udp_closed) shared_.send_ping(*pending.target, pending.sequence);
  if (pending.is_tcp_closed) return;
  streams_.check_port(*pending.target, pending.sequence,
                      [this, sequence = pending.sequence](const stream_outcome& outcome) {
                        on_stream_ended(sequence, outcome);
                      });
}

bool exit_checker::on_ack(std::uint64_t sequence) {
  check* const pending = find(sequence);
  if (pending != nullptr) end(*pending);
  return pending != nullptr;
}

void exit_checker::on_port_closed(const endpoint& address) {
  const auto found =
      std::ranges::find(checks_, address, [](const check& each) { return each.target->address; });
  if (found == checks_.end()) return;
  found->is_udp_closed = true;
  if (is_proved(*found)) end(*found);
}

void exit_checker::on_stream_ended(std::uint64_t sequence, const stream_outcome& outcome) {
  check* const pending = find(sequence);
  if (pending == nullptr) return;
  if (outcome.error == errc::unreachable && !outcome.connected && !outcome.had_no_route)
    pending->is_tcp_closed = true;
  if (!outcome.error || is_proved(*pending)) end(*pending);
}

bool exit_checker::is_proved(const check& pending) const noexcept {
  if (detector_.is_behind_firewall()) return false;
  if (pending.report || shared_.settings.has_only_streams)
    return pending.is_udp_closed || pending.is_tcp_closed;
  return pending.is_udp_closed && pending.is_tcp_closed;
}

void exit_checker::end(check& pending) {
  const bool has_exited = is_proved(pending);
  check ended = std::exchange(pending, checks_.back());
  checks_.pop_back();
  const member_index id = shared_.find_epoch(*ended.target);
  if (!shared_.running() || !shared_.is_present(id) ||
      shared_.address_of(id) != ended.target->address)
    return;
  const std::uint64_t known = shared_.table.at(id).incarnation;
  if (!ended.report && has_exited) {
    ++shared_.counters.exits_seen;
    const update report = detector_.declare_exit(id, known);
    // Gossip would miss a member of a small cluster in one of ten crashes.
    for (const member_index peer : shared_.table.others())
      shared_.attach(shared_.datagram(peer), report);
  } else if (!ended.report) {
    shared_.request_probe(id);
  } else if (has_exited && ended.report->incarnation >= known) {
    detector_.declare_exit(id, ended.report->incarnation);
  } else {
    ended.report->has_exited = false;
    detector_.on_failed(id, *ended.report);
  }
}

exit_checker::check* exit_checker::find(std::uint64_t sequence) noexcept {
  const auto found = std::ranges::find(checks_, sequence, &check::sequence);
  return found == checks_.end() ? nullptr : &*found;
}

void exit_checker::advance() {
  for (std::size_t i = checks_.size(); i-- > 0;) {  // Backwards, since end() removes.
    check& pending = checks_[i];
    if (pending.deadline <= shared_.now() ||
        !shared_.is_present(shared_.find_epoch(*pending.target))) {
      end(pending);
    } else if (pending.next_try <= shared_.now()) {
      pending.pause *= 2;
      pending.next_try = shared_.now() + pending.pause;
      try_ports(pending);
    }
  }
}

base::time_point exit_checker::next_deadline() const noexcept {
  base::time_point next = base::never;
  for (const check& pending : checks_)
    next = std::min({next, pending.next_try, pending.deadline});
  return next;
}

}  // namespace lifering::swim
