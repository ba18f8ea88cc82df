#include "swim/application/inspector.hpp"

#include <algorithm>
#include <lifering/error.hpp>
#include <utility>

namespace lifering::swim {

void inspector::inspect(const inspect_command& command) {
  if (!shared_.active() || attempts_.size() == inspections_max) {
    const errc why = shared_.active() ? errc::busy : errc::stopped;
    return shared_.out->push(inspection_ended{command.id, {why, why}});
  }
  auto& [sequence, at] =
      *attempts_.emplace(shared_.next_sequence(), attempt{command.id, command.address}).first;
  at.found.udp = errc::timed_out;
  send_datagram(sequence, at);
  open_stream(sequence, at);
}

void inspector::send_datagram(std::uint64_t sequence, attempt& at) {
  ++at.tries;
  at.next_try = shared_.now + shared_.probe_timeout() / 2;
  packet& sent = shared_.datagram(at.address);
  auto& request = sent.body.emplace<inspect_request>(inspect_request{sequence});
  // The receiver may not know us, and then sends no more bytes than it got. So we pad the request
  // to make room for a reply with the longest possible name.
  const std::size_t budget = shared_.settings.datagram_budget;
  request.padding = std::min(2 * name_max, budget - std::min(budget, size_bound(sent)));
}

void inspector::open_stream(std::uint64_t sequence, attempt& at) {
  const auto done = [this, sequence](const stream_outcome& how) {
    const auto entry = attempts_.find(sequence);
    if (entry == attempts_.end()) return;
    attempt& ended = entry->second;
    ended.stream_is_open = false;
    ended.found.tcp_connected = how.connected;
    ended.found.tcp = how.error;
    ended.found.detail = how.detail;
    if (const auto* reply = how.reply ? std::get_if<inspect_reply>(&how.reply->body) : nullptr) {
      take(ended, how.reply->from, *reply);
      if (!ended.found.same_placement)
        ended.found.detail =
            "it has " + reply->placement + "; ours is " + shared_.settings.placement_name;
      ended.found.join_problem = reply->join_problem;
    }
    // A process that cannot read our frames cannot read our datagrams either.
    if (how.error == errc::wrong_key || how.error == errc::wrong_cluster ||
        how.error == errc::wrong_version)
      ended.next_try = base::never;
    conclude();
  };
  at.stream_is_open = streams_.request(at.address, inspect_request{sequence},
                                       shared_.probe_timeout() * tries_max / 2, done);
  if (!at.stream_is_open) at.found.tcp = errc::busy;
}

void inspector::take(attempt& at, const sender& from, const inspect_reply& reply) const {
  at.found.name = from.name;
  at.found.epoch = from.epoch;
  at.found.members = from.known_members;
  at.found.same_placement = from.placement == shared_.settings.placement;
  at.found.advertised = reply.advertised;
  if (reply.heard_datagram) at.found.udp_arrived = true;
}

bool inspector::on_datagram(const endpoint& from, const packet& content) {
  if (const auto* request = std::get_if<inspect_request>(&content.body)) {
    if (std::ranges::find(heard_, request->sequence) == heard_.end())
      *std::shift_left(heard_.begin(), heard_.end(), 1) = request->sequence;
    shared_.datagram(from).body = inspect_reply{request->sequence, shared_.self->address, true};
    return true;
  }
  const auto* reply = std::get_if<inspect_reply>(&content.body);
  if (reply == nullptr) return false;
  if (const auto entry = attempts_.find(reply->sequence); entry != attempts_.end()) {
    take(entry->second, content.from, *reply);
    entry->second.found.udp.clear();
    entry->second.next_try = base::never;
    conclude();
  }
  return true;
}

bool inspector::on_frame(stream_id stream, const packet& content) {
  const auto* request = std::get_if<inspect_request>(&content.body);
  if (request == nullptr) return false;
  inspect_reply reply{request->sequence, shared_.self->address};
  reply.heard_datagram = std::ranges::find(heard_, request->sequence) != heard_.end();
  reply.placement = shared_.settings.placement_name.substr(0, name_max);
  if (const auto& reports = joiner_.reports(); !reports.empty())
    reply.join_problem = (reports.back().seed + ": " + reports.back().why).substr(0, name_max);
  streams_.reply(stream, std::move(reply));
  return true;
}

void inspector::on_port_closed(const endpoint& address) {
  for (auto& [sequence, at] : attempts_) {
    if (at.address != address || at.next_try == base::never) continue;
    at.found.udp = errc::unreachable;
    at.next_try = base::never;
  }
  conclude();
}

/// Ends the inspections that have a result for both protocols.
void inspector::conclude() {
  for (auto next = attempts_.begin(); next != attempts_.end();) {
    const auto current = next++;
    auto& [sequence, at] = *current;
    if (at.stream_is_open || at.next_try != base::never) continue;
    if (!at.found.tcp && !at.found.udp_arrived && !std::exchange(at.asked_again, true))
      open_stream(sequence, at);
    if (at.stream_is_open) continue;
    shared_.out->push(inspection_ended{at.id, std::move(at.found)});
    attempts_.erase(current);
  }
}

void inspector::advance() {
  for (auto& [sequence, at] : attempts_) {
    if (at.next_try > shared_.now) continue;
    at.next_try = base::never;
    if (at.tries < tries_max) send_datagram(sequence, at);
  }
  conclude();
}

base::time_point inspector::next_deadline() const noexcept {
  base::time_point next = base::never;
  for (const auto& [sequence, at] : attempts_)
    next = std::min(next, at.next_try);
  return next;
}

void inspector::stop() {
  for (const auto& [sequence, at] : std::exchange(attempts_, {}))
    shared_.out->push(inspection_ended{at.id, {errc::stopped, errc::stopped}});
}

}  // namespace lifering::swim
