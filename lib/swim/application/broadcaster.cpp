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
  const std::size_t sizes = size_bound(largest) + size_bound(sender{std::string(name_max, ' ')});
  return budget - std::min(budget, sizes - budget);
}

bool broadcaster::send(const std::string& payload) {
  if (payload.size() > payload_max()) return false;
  record_fields changed = fields_of(*shared_.self);
  shared_.broadcasts.put({changed.name, changed.epoch, ++changed.broadcasts, payload});
  local_.publish(std::move(changed), gossip_class::metadata);
  return true;
}

broadcaster::delivery_state& broadcaster::delivery_state_of(row_id id) {
  const record& subject = shared_.record_of(id);
  delivery_state& delivery = deliveries_[id];
  const std::uint64_t name = hash_bytes(subject.name());
  if (delivery.name_hash != name || delivery.epoch != subject.epoch)
    delivery = {.name_hash = name, .epoch = subject.epoch};
  return delivery;
}

void broadcaster::on_record(row_id id, bool unknown) {
  const record& subject = shared_.record_of(id);
  if (subject.broadcasts == 0 && !deliveries_.contains(id)) return;
  delivery_state& delivery = delivery_state_of(id);
  // The member's count of broadcasts has fallen, so its previous record was forged. We lower our
  // own count too. Otherwise we would drop the member's next broadcasts as duplicates.
  if (subject.broadcasts < delivery.latest) {
    delivery.delivered = std::min(delivery.delivered, subject.broadcasts);
    delivery.delivered_ahead = 0;
  }
  // If we have just started, we don't ask for the broadcasts that were sent before we joined.
  const base::duration recent = 20 * shared_.probe_interval();
  const bool newcomer = unknown && shared_.now - shared_.started < recent;
  if (newcomer) delivery.skip_to(subject.broadcasts);
  delivery.latest = subject.broadcasts;
  if (delivery.latest > window) delivery.skip_to(delivery.latest - window);
  schedule_pull(delivery);
}

void broadcaster::on_broadcast(const broadcast& received) {
  if (shared_.is_self(received.origin)) return;
  const row_id id = shared_.find_epoch(received.origin, received.origin_epoch);
  // Drop a broadcast whose number is higher than its sender's record has announced. It may be
  // forged, and the real one with that number would then be ignored as a duplicate. If it is
  // genuine, we ask for it again once the newer record has arrived.
  if (id == no_row || received.sequence > shared_.record_of(id).broadcasts)
    return drop(shared_.counters.broadcasts_early);
  delivery_state& delivery = delivery_state_of(id);
  if (received.sequence <= delivery.delivered || received.sequence - delivery.delivered > window)
    return;
  const std::uint64_t bit = std::uint64_t{1} << (received.sequence - delivery.delivered - 1);
  if ((delivery.delivered_ahead & bit) != 0) return;
  delivery.delivered_ahead |= bit;
  delivery.skip_to(delivery.delivered);
  delivery.pulls = 0;
  schedule_pull(delivery);
  ++shared_.counters.broadcasts_delivered;
  // We gossip the broadcast on only if it fits into one of our datagrams. It may be larger if it
  // came over TCP, or from a peer with a higher size limit.
  if (size_bound(received) + shared_.sender_size() <= shared_.settings.datagram_budget)
    shared_.broadcasts.put(received);
  shared_.emit(user_received{received.origin, received.payload, message_kind::broadcast});
}

void broadcaster::delivery_state::skip_to(std::uint64_t sequence) noexcept {
  const auto advance_by = [this](std::uint64_t count) {
    delivered += count;
    delivered_ahead = count < window ? delivered_ahead >> count : 0;
  };
  if (sequence > delivered) advance_by(sequence - delivered);
  advance_by(static_cast<std::uint64_t>(std::countr_one(delivered_ahead)));
}

void broadcaster::schedule_pull(delivery_state& delivery) {
  if (delivery.delivered >= delivery.latest) {
    delivery.pull_at = base::never;
    delivery.pulls = 0;
    return;
  }
  if (delivery.pull_at != base::never) return;
  // We wait a few gossip rounds first. If gossip has not brought the broadcast by then, it won't.
  delivery.pull_at = shared_.now + 3 * shared_.gossip_interval();
  next_pull_ = std::min(next_pull_, delivery.pull_at);
}

void broadcaster::advance() {
  if (next_pull_ > shared_.now) return;
  next_pull_ = base::never;
  for (auto& [id, delivery] : deliveries_) {
    if (delivery.pull_at <= shared_.now) pull(id, delivery);
    next_pull_ = std::min(next_pull_, delivery.pull_at);
  }
}

void broadcaster::pull(row_id id, delivery_state& delivery) {
  const row& stored = shared_.table.at(id);
  const bool stale = !stored.subject || stored.subject->epoch != delivery.epoch;
  if (stale || delivery.pulls >= pulls_max) {
    if (!stale) ++shared_.counters.broadcasts_missed;
    delivery.skip_to(delivery.latest);
    return schedule_pull(delivery);
  }
  // We ask for a missed broadcast alternately from the member that sent it and from a random
  // member, because the sender may be unreachable.
  const bool from_origin = delivery.pulls++ % 2 == 0 && stored.present();
  const row_id peer = from_origin ? id : shared_.random_peer();
  delivery.pull_at = shared_.now + shared_.gossip_interval() * std::min(delivery.pulls, 5u);
  if (peer == no_row) return;
  shared_.datagram(peer).body =
      broadcast_pull{std::string(stored.subject->name()), delivery.epoch, delivery.delivered};
}

void broadcaster::on_pull(row_id peer, const broadcast_pull& request, bool is_proven) {
  packet* answer = nullptr;
  std::size_t datagrams = 0;
  for (const broadcast_queue::entry& kept : shared_.broadcasts.kept()) {
    const auto& [origin, epoch, sequence, payload] = kept.content;
    if (origin != request.origin || epoch != request.epoch || sequence <= request.after) continue;
    if (!answer || size_bound(*answer) + kept.bytes > shared_.settings.datagram_budget) {
      if (datagrams++ == answer_datagrams_max) return;
      answer = &shared_.datagram(peer);
    }
    answer->broadcasts.push_back(kept.content);
    if (!is_proven) return;
  }
}

}  // namespace lifering::swim
