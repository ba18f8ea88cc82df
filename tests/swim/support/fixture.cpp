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
  record_fields made;
  made.name = fixture::name(peer);
  made.epoch = make_epoch(1, peer);
  made.incarnation = 1;
  made.address = address_of(peer);
  return made;
}

}  // namespace

config paper_settings() {
  config made;
  made.timing.probe_interval = 1s;
  made.timing.probe_timeout = 500ms;
  made.timing.suspicion_multiplier = 5;
  made.timing.suspicion_max_timeout_multiplier = 6;
  made.timing.push_pull_interval = 0s;
  return made;
}

fixture::fixture(std::size_t peers, config settings, std::uint64_t seed)
    : machine(std::move(settings), describe(0), base::rng(seed), start_time) {
  for (std::size_t peer = 0; peer <= peers; ++peer)
    records_.push_back(make_record(describe(peer)));
  machine.adopt_view(now_, records_);
}

void fixture::run_for(base::duration time) {
  const base::time_point end = now_ + time;
  for (;;) {
    const base::time_point heard = agenda_.empty() ? base::never : agenda_.begin()->first;
    const base::time_point due = machine.next_deadline();
    if (std::min(heard, due) > end) break;
    now_ = std::max(now_, std::min(heard, due));
    if (due < heard) {
      effects out;
      machine.advance(now_, out);
      record_effects(out);
    } else {
      const auto what = std::move(agenda_.begin()->second);
      agenda_.erase(agenda_.begin());
      what();
    }
  }
  now_ = end;
}

void fixture::skip_to(base::time_point time) {
  agenda_.clear();
  now_ = time;
}

void fixture::after(base::duration delay, std::function<void()> what) {
  agenda_.emplace(now_ + delay, std::move(what));
}

bool fixture::run_until(const std::function<bool()>& condition, base::duration limit) {
  const base::time_point end = now_ + limit;
  while (now_ < end && !condition())
    run_for(1ms);
  return condition();
}

void fixture::silence() {
  for (std::size_t peer = 1; peer < records_.size(); ++peer)
    silent.insert(peer);
}

std::size_t fixture::peer_at(const endpoint& address) const {
  for (std::size_t peer = 0; peer < records_.size(); ++peer) {
    if (records_[peer]->address == address) return peer;
  }
  return records_.size();
}

packet fixture::packet_from(std::size_t peer) const {
  packet made;
  made.from.name = name(peer);
  made.from.epoch = make_epoch(1, peer);
  made.from.view_digest = machine.view_digest();
  made.from.known_members = static_cast<std::uint32_t>(machine.present_members());
  return made;
}

void fixture::receive(std::size_t peer, const packet& content) {
  handle(packet_received{address_of(peer), content});
}

void fixture::receive(std::size_t peer, update item) {
  packet made = packet_from(peer);
  made.updates.push_back(std::move(item));
  receive(peer, made);
}

void fixture::ping_machine(std::size_t peer, std::uint64_t sequence) {
  packet made = packet_from(peer);
  made.body = ping{sequence, name(0), machine.self()->epoch};
  receive(peer, made);
}

void fixture::answer_last_ping() {
  const sent last = with<ping>().back();
  const auto sequence = std::get<ping>(last.content.body).sequence;
  receive(peer_at(last.to), packet_with(peer_at(last.to), ack{sequence}));
}

fixture::sent fixture::next_ping() {
  const std::size_t before = with<ping>().size();
  LIFERING_CHECK(run_until([&] { return with<ping>().size() > before; }, 30s));
  return with<ping>().back();
}

void fixture::drain(std::size_t peer) {
  for (std::uint64_t i = 0; machine.queued_updates() > 0; ++i) {
    LIFERING_CHECK(i < 1000);
    ping_machine(peer, 1'000'000 + i);
  }
}

void fixture::answer(std::size_t peer, std::uint64_t sequence) {
  if (silent.count(peer) != 0) return;
  if (answers_indirectly.contains(peer)) peer = 1;
  packet made = packet_from(peer);
  made.body = ack{sequence, denies_membership};
  receive(peer, made);
}

void fixture::record_effects(const effects& out) {
  for (const effect& output : out.list()) {
    if (const auto* datagram = std::get_if<send_datagram>(&output)) {
      datagrams.push_back({now_, datagram->to, out.packet_at(datagram->packet)});
      LIFERING_CHECK(size_bound(datagrams.back().content) <= machine.settings().datagram_budget);
      const auto* asked = std::get_if<ping>(&datagrams.back().content.body);
      if (asked && peer_at(datagram->to) < records_.size()) {
        after(1ms, [this, peer = peer_at(datagram->to), sequence = asked->sequence] {
          answer(peer, sequence);
        });
      }
      const auto* relayed = std::get_if<ping_request>(&datagrams.back().content.body);
      if (relayed && sends_nacks && !silent.contains(peer_at(datagram->to))) {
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
      done.push_back(*finished);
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
  update made;
  made.kind = update_kind::alive;
  made.incarnation = incarnation;
  made.subject = make_record(content);
  return made;
}

update fixture::suspect(std::size_t peer, std::size_t by, std::uint64_t incarnation) const {
  update made;
  made.kind = update_kind::suspect;
  made.name = name(peer);
  made.epoch = peer == 0 ? machine.self()->epoch : make_epoch(1, peer);
  made.incarnation = incarnation;
  made.accuser = name(by);
  made.accuser_epoch = by == 0 ? machine.self()->epoch : make_epoch(1, by);
  return made;
}

update fixture::failed(std::size_t peer, std::size_t by, std::uint32_t accuser_count,
                       std::uint64_t incarnation) const {
  update made = suspect(peer, by, incarnation);
  made.kind = update_kind::failed;
  made.accuser_count = accuser_count;
  made.refused = true;
  return made;
}

update fixture::left(std::size_t peer, std::uint64_t incarnation) const {
  update made = suspect(peer, peer, incarnation);
  made.kind = update_kind::left;
  made.accuser.clear();
  made.accuser_epoch = 0;
  return made;
}

member_state fixture::state(std::size_t peer) const {
  view_row row;
  LIFERING_CHECK(machine.find_member(name(peer), row));
  return row.state;
}

std::size_t fixture::count(event_kind kind, const std::string& about) const {
  return static_cast<std::size_t>(
      std::count_if(events.begin(), events.end(), [&](const auto& output) {
        return output.kind == kind && (about.empty() || output.subject->name() == about);
      }));
}

std::size_t fixture::mentions(const packet& content, const std::string& about, update_kind kind) {
  return static_cast<std::size_t>(std::count_if(
      content.updates.begin(), content.updates.end(),
      [&](const update& item) { return item.kind == kind && item.subject_name() == about; }));
}

std::size_t fixture::mentions(std::size_t about, update_kind kind) const {
  return static_cast<std::size_t>(std::count_if(
      datagrams.begin(), datagrams.end(),
      [&](const sent& entry) { return mentions(entry.content, name(about), kind) != 0; }));
}

}  // namespace lifering::swim::test
