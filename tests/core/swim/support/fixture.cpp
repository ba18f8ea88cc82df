#include "fixture.hpp"

#include <algorithm>
#include <lifering/error.hpp>
#include <utility>

#include "base/check.hpp"

namespace lifering::swim::test {
namespace {

endpoint address_of(std::size_t peer) {
  return endpoint::v4(
      {10, 0, static_cast<std::uint8_t>(peer / 250), static_cast<std::uint8_t>(peer % 250 + 1)},
      7946);
}

record_fields describe(std::size_t peer) {
  record_fields result;
  result.name = fixture::name(peer);
  result.epoch = make_epoch(1, peer);
  result.incarnation = 1;
  result.address = address_of(peer);
  return result;
}

}  // namespace

config paper_settings() {
  config result;
  result.timing.probe_interval = 1s;
  result.timing.probe_timeout = 500ms;
  result.timing.suspicion_multiplier = 5;
  result.timing.suspicion_max_timeout_multiplier = 6;
  result.timing.push_pull_interval = 0s;
  return result;
}

fixture::fixture(std::size_t peers, config settings, std::uint64_t seed)
    : machine(std::move(settings), describe(0), base::rng(seed), start_time) {
  for (std::size_t peer = 0; peer <= peers; ++peer)
    records_.push_back(make_record(describe(peer)));
  machine.adopt_view(now_, records_);
}

void fixture::run_for(base::duration time) {
  LIFERING_CHECK(time >= base::duration::zero());
  const base::time_point end = now_ + time;
  for (;;) {
    const base::time_point next_input =
        scheduled_.empty() ? base::never : scheduled_.begin()->first;
    const base::time_point due = machine.next_deadline();
    if (std::min(next_input, due) > end) break;
    now_ = std::max(now_, std::min(next_input, due));
    if (due < next_input) {
      effects out;
      machine.advance(now_, out);
      record_effects(out);
    } else {
      const auto action = std::move(scheduled_.begin()->second);
      scheduled_.erase(scheduled_.begin());
      action();
    }
  }
  now_ = end;
}

void fixture::skip_to(base::time_point time) {
  scheduled_.clear();
  now_ = time;
}

void fixture::after(base::duration delay, std::function<void()> action) {
  scheduled_.emplace(now_ + delay, std::move(action));
}

bool fixture::run_until(const std::function<bool()>& condition, base::duration limit) {
  const base::time_point end = now_ + limit;
  while (now_ < end && !condition())
    run_for(1ms);
  return condition();
}

void fixture::make_all_unresponsive() {
  for (std::size_t peer = 1; peer < records_.size(); ++peer)
    unresponsive.insert(peer);
}

std::size_t fixture::peer_at(const endpoint& address) const {
  for (std::size_t peer = 0; peer < records_.size(); ++peer) {
    if (records_[peer]->address == address) return peer;
  }
  return records_.size();
}

packet fixture::packet_from(std::size_t peer) const {
  packet result;
  result.from.name = name(peer);
  result.from.epoch = make_epoch(1, peer);
  result.from.view_digest = machine.view_digest();
  result.from.known_members = static_cast<std::uint32_t>(machine.present_members());
  return result;
}

void fixture::receive(std::size_t peer, const packet& content) {
  handle(packet_received{address_of(peer), content});
}

void fixture::receive(std::size_t peer, update item) {
  packet content = packet_from(peer);
  content.updates.push_back(std::move(item));
  receive(peer, content);
}

void fixture::ping_machine(std::size_t peer, std::uint64_t sequence) {
  packet content = packet_from(peer);
  content.body = ping{sequence, name(0), machine.self()->epoch};
  receive(peer, content);
}

void fixture::ack_last_ping() {
  const sent last = datagrams_with<ping>().back();
  const auto sequence = std::get<ping>(last.content.body).sequence;
  receive(peer_at(last.to), packet_with(peer_at(last.to), ack{sequence}));
}

fixture::sent fixture::next_ping() {
  const std::size_t before = datagrams_with<ping>().size();
  LIFERING_CHECK(run_until([&] { return datagrams_with<ping>().size() > before; }, 30s));
  return datagrams_with<ping>().back();
}

void fixture::drain_gossip(std::size_t peer) {
  for (std::uint64_t i = 0; machine.queued_updates() > 0; ++i) {
    LIFERING_CHECK(i < 1000);
    ping_machine(peer, 1'000'000 + i);
  }
}

void fixture::fail(std::size_t peer, std::size_t by, std::uint64_t incarnation) {
  const bool was_responsive = unresponsive.insert(peer).second;
  receive(by, suspect(peer, by, incarnation));
  run_for(machine.settings().timing.probe_interval);
  receive(by, failed(peer, by, 3, incarnation));
  LIFERING_CHECK(state(peer) == member_state::failed);
  if (was_responsive) unresponsive.erase(peer);
}

void fixture::send_ack(std::size_t peer, std::uint64_t sequence) {
  if (unresponsive.count(peer) != 0) return;
  if (acks_indirectly.contains(peer)) peer = 1;
  packet content = packet_from(peer);
  content.body = ack{sequence, rejects_membership};
  receive(peer, content);
}

void fixture::record_effects(const effects& out) {
  for (const effect& output : out.list()) {
    if (const auto* datagram = std::get_if<send_datagram>(&output)) {
      datagrams.push_back({now_, datagram->to, out.packet_at(datagram->packet)});
      LIFERING_CHECK(size_bound(datagrams.back().content) <= machine.settings().datagram_budget);
      const auto* sent_ping = std::get_if<ping>(&datagrams.back().content.body);
      if (sent_ping && peer_at(datagram->to) < records_.size()) {
        after(1ms, [this, peer = peer_at(datagram->to), sequence = sent_ping->sequence] {
          send_ack(peer, sequence);
        });
      }
      const auto* relayed = std::get_if<ping_request>(&datagrams.back().content.body);
      if (relayed && sends_nacks && !unresponsive.contains(peer_at(datagram->to))) {
        after(1ms, [this, peer = peer_at(datagram->to), sequence = relayed->sequence] {
          receive(peer, packet_with(peer, nack{sequence}));
        });
      }
    } else if (const auto* opening = std::get_if<open_stream>(&output)) {
      streams.push_back({now_, opening->stream, opening->to});
      after(opening->deadline, [this, stream = opening->stream] {
        handle(stream_ended{stream, errc::timed_out});
      });
    } else if (const auto* frame = std::get_if<send_frame>(&output)) {
      endpoint to;
      for (const opened& entry : streams) {
        if (entry.stream == frame->stream) to = entry.to;
      }
      frames.push_back({now_, to, out.packet_at(frame->packet)});
    } else if (const auto* changed = std::get_if<member_changed>(&output)) {
      events.push_back(*changed);
    } else if (const auto* same = std::get_if<member_renewed>(&output)) {
      renewed.push_back(*same);
    } else if (const auto* finished = std::get_if<completed>(&output)) {
      completions.push_back(*finished);
    } else if (const auto* message = std::get_if<user_received>(&output)) {
      messages.push_back(*message);
    } else if (const auto* seed = std::get_if<resolve_seed>(&output)) {
      resolving.push_back(seed->seed);
    }
  }
}

update fixture::alive(std::size_t peer, std::uint64_t incarnation) const {
  record_fields content = describe(peer);
  content.incarnation = incarnation;
  update result;
  result.kind = update_kind::alive;
  result.incarnation = incarnation;
  result.record = make_record(content);
  return result;
}

update fixture::suspect(std::size_t peer, std::size_t by, std::uint64_t incarnation) const {
  update result;
  result.kind = update_kind::suspect;
  result.name = name(peer);
  result.epoch = peer == 0 ? machine.self()->epoch : make_epoch(1, peer);
  result.incarnation = incarnation;
  result.accuser = name(by);
  result.accuser_epoch = by == 0 ? machine.self()->epoch : make_epoch(1, by);
  return result;
}

update fixture::failed(std::size_t peer, std::size_t by, std::uint32_t accuser_count,
                       std::uint64_t incarnation) const {
  update result = suspect(peer, by, incarnation);
  result.kind = update_kind::failed;
  result.accuser_count = accuser_count;
  result.port_closed = true;
  return result;
}

update fixture::left(std::size_t peer, std::uint64_t incarnation) const {
  update result = suspect(peer, peer, incarnation);
  result.kind = update_kind::left;
  result.accuser.clear();
  result.accuser_epoch = 0;
  return result;
}

member_state fixture::state(std::size_t peer) const {
  view_entry entry;
  LIFERING_CHECK(machine.find_member(name(peer), entry));
  return entry.state;
}

std::size_t fixture::count(event_kind kind, const std::string& about) const {
  return static_cast<std::size_t>(
      std::count_if(events.begin(), events.end(), [&](const auto& output) {
        return output.kind == kind && (about.empty() || output.record->name() == about);
      }));
}

std::size_t fixture::mentions(const packet& content, const std::string& about, update_kind kind) {
  return static_cast<std::size_t>(std::count_if(
      content.updates.begin(), content.updates.end(),
      [&](const update& item) { return item.kind == kind && item.member_name() == about; }));
}

std::size_t fixture::mentions(std::size_t about, update_kind kind) const {
  return static_cast<std::size_t>(std::count_if(
      datagrams.begin(), datagrams.end(),
      [&](const sent& entry) { return mentions(entry.content, name(about), kind) != 0; }));
}

}  // namespace lifering::swim::test
