#include "swim/application/broadcaster.hpp"

#include <algorithm>
#include <bit>
#include <utility>

namespace lifering::swim {

std::size_t broadcaster::payload_max() const {
  const std::size_t budget = shared_.settings.datagram_budget;
  const broadcast largest{std::string(shared_.self->name()), shared_.self->epoch, ~std::uint64_t{0},
                          std::string(budget, ' ')};
  // The member that relays it may have the longest possible name.
  const std::size_t sizes =
      size_bound(largest) + size_bound(sender{.name = std::string(name_max, ' ')});
  return budget - std::min(budget, sizes - budget);
}

bool broadcaster::send(const std::string& payload) {
  if (payload.size() > payload_max()) return false;
  record_fields changed = fields_of(*shared_.self);
  shared_.broadcasts.put({changed.name, changed.epoch, ++changed.broadcasts, payload});
  local_.publish(std::move(changed), gossip_class::metadata);
  return true;
}

broadcaster::progress& broadcaster::progress_of(row_id id) {
  const record& subject = *shared_.table.at(id).subject;
  progress& of = progress_[id];
  const std::uint64_t name = hash_bytes(subject.name());
  if (of.name != name || of.epoch != subject.epoch) of = {.name = name, .epoch = subject.epoch};
  return of;
}

void broadcaster::on_record(row_id id, bool unknown) {
  const record& subject = *shared_.table.at(id).subject;
  if (subject.broadcasts == 0 && !progress_.contains(id)) return;
  progress& of = progress_of(id);
  // The number never falls, unless the previous record was forged. The origin is yet to use the
  // numbers in between, so we must not count them as delivered.
  if (subject.broadcasts < of.sent) {
    of.delivered = std::min(of.delivered, subject.broadcasts);
    of.later = 0;
  }
  // A member that has just started does not pull broadcasts from before its time.
  const base::duration recent = 20 * shared_.probe_interval();
  const bool newcomer = unknown && shared_.now - shared_.started < recent;
  if (newcomer) of.skip_to(subject.broadcasts);
  of.sent = subject.broadcasts;
  if (of.sent > window) of.skip_to(of.sent - window);
  schedule_pull(of);
}

void broadcaster::on_broadcast(const broadcast& heard) {
  if (shared_.is_self(heard.origin)) return;
  const row_id id = shared_.find_instance(heard.origin, heard.origin_epoch);
  // A number that the origin's record does not cover yet may be forged, and would then displace the
  // real broadcast with that number.
  if (id == no_row || heard.sequence > shared_.table.at(id).subject->broadcasts) {
    ++shared_.counters.broadcasts_early;  // We will pull it when the origin's record has arrived.
    return;
  }
  progress& of = progress_of(id);
  if (heard.sequence <= of.delivered || heard.sequence - of.delivered > window) return;
  const std::uint64_t bit = std::uint64_t{1} << (heard.sequence - of.delivered - 1);
  if ((of.later & bit) != 0) return;
  of.later |= bit;
  of.skip_to(of.delivered);
  of.pulls = 0;
  schedule_pull(of);
  ++shared_.counters.broadcasts_delivered;
  // A stream, or a peer with a higher limit, can bring a broadcast that is too large for us to
  // relay.
  if (size_bound(heard) + shared_.sender_size() <= shared_.settings.datagram_budget)
    shared_.broadcasts.put(heard);
  shared_.out->push(user_received{heard.origin, heard.payload, message_kind::broadcast});
}

void broadcaster::progress::skip_to(std::uint64_t sequence) noexcept {
  const auto advance_by = [this](std::uint64_t count) {
    delivered += count;
    later = count < window ? later >> count : 0;
  };
  if (sequence > delivered) advance_by(sequence - delivered);
  advance_by(static_cast<std::uint64_t>(std::countr_one(later)));
}

void broadcaster::schedule_pull(progress& of) {
  if (of.delivered >= of.sent) {
    of.pull_at = base::never;
    of.pulls = 0;
    return;
  }
  if (of.pull_at != base::never) return;
  // We wait a few gossip rounds first. If gossip has not brought the broadcast by then, it won't.
  of.pull_at = shared_.now + 3 * shared_.gossip_interval();
  next_pull_ = std::min(next_pull_, of.pull_at);
}

void broadcaster::advance() {
  if (next_pull_ > shared_.now) return;
  next_pull_ = base::never;
  for (auto& [id, of] : progress_) {
    if (of.pull_at <= shared_.now) pull(id, of);
    next_pull_ = std::min(next_pull_, of.pull_at);
  }
}

void broadcaster::pull(row_id id, progress& of) {
  const row& stored = shared_.table.at(id);
  const bool stale = !stored.subject || stored.subject->epoch != of.epoch;
  if (stale || of.pulls >= pulls_max) {
    if (!stale) ++shared_.counters.broadcasts_missed;
    of.skip_to(of.sent);
    return schedule_pull(of);
  }
  // We ask for a missed broadcast alternately from the member that sent it and from a random
  // member, because the sender may be unreachable.
  const bool from_origin = of.pulls++ % 2 == 0 && stored.present();
  const row_id asked = from_origin ? id : shared_.random_peer();
  of.pull_at = shared_.now + shared_.gossip_interval() * std::min(of.pulls, 5u);
  if (asked == no_row) return;
  shared_.datagram(asked).body =
      broadcast_pull{std::string(stored.subject->name()), of.epoch, of.delivered};
}

void broadcaster::on_pull(row_id by, const broadcast_pull& asked, bool is_proven) {
  packet* answer = nullptr;
  std::size_t datagrams = 0;
  for (const broadcast_queue::entry& kept : shared_.broadcasts.kept()) {
    const auto& [origin, epoch, sequence, payload] = kept.content;
    if (origin != asked.origin || epoch != asked.epoch || sequence <= asked.after) continue;
    if (!answer || size_bound(*answer) + kept.bytes > shared_.settings.datagram_budget) {
      if (datagrams++ == answer_max) return;
      answer = &shared_.datagram(by);
    }
    answer->broadcasts.push_back(kept.content);
    if (!is_proven) return;
  }
}

}  // namespace lifering::swim
