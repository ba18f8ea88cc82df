#include "swim/membership/disseminator.hpp"

#include <algorithm>

#include "base/integer_log.hpp"

namespace lifering::swim {

void disseminator::schedule_early_round() {
  if (never_sent() == 0 || generation() == unsendable_generation_) return;
  // The updates stay queued until we have a peer.
  if (shared_.peer_count() == 0) return;
  if (next_early_round_ == base::never) {
    next_early_round_ = std::max(shared_.now() + batching_delay,
                                 last_early_round_ + early_round_scale() * early_round_gap);
  }
}

void disseminator::advance() {
  if (next_early_round_ <= shared_.now()) {
    next_early_round_ = base::never;
    last_early_round_ = shared_.now();
    const std::size_t before = never_sent();
    // If nothing is new any more, a periodic round has just done its share.
    gossip_round((early_round_scale() - (before == 0 ? 1 : 0)) * shared_.timing.gossip_peers);
    // If the round could send no new update, we start no further early round until something else
    // is queued. That happens, for example, with a suspicion of our only peer, which we gossip only
    // to third members.
    if (never_sent() == before) unsendable_generation_ = generation();
    schedule_early_round();
  }
  if (next_round_ <= shared_.now()) {
    base::duration interval = shared_.gossip_interval();
    if (waiting()) {
      gossip_round(shared_.timing.gossip_peers);
      interval = shared_.paced(next_round_pause(interval));
    }
    next_round_ += interval;
    if (next_round_ <= shared_.now()) next_round_ = shared_.now() + interval;
  }
}

unsigned disseminator::early_round_scale() const noexcept {
  return base::ceil_log10(shared_.peer_count() + 2);
}

void disseminator::gossip_round(std::size_t fanout) {
  const std::size_t wanted = std::min(fanout, shared_.peer_count());
  if (wanted == 0) return;
  targets_.clear();
  updates_per_packet_ = 0;
  for (std::size_t draws = 0; targets_.size() < wanted && draws < 8 * wanted; ++draws) {
    const member_index drawn = shared_.random_peer();
    if (std::ranges::find(targets_, drawn) == targets_.end()) {
      targets_.push_back(drawn);
    }
  }
  for (const member_index target : targets_) {
    if (!waiting()) return;
    send_to(target);
  }
}

void disseminator::send_to(member_index id) {
  packet& outgoing = shared_.datagram(id);
  shared_.piggyback(outgoing, id);
  updates_per_packet_ = std::max(updates_per_packet_, outgoing.updates.size());
}

base::duration disseminator::next_round_pause(base::duration interval) const noexcept {
  const std::size_t queued = shared_.gossip.size();
  if (updates_per_packet_ == 0 || queued <= updates_per_packet_) return interval;
  return std::max<base::duration>(
      interval * static_cast<std::int64_t>(updates_per_packet_) / static_cast<std::int64_t>(queued),
      early_round_gap);
}

base::time_point disseminator::next_deadline() const noexcept {
  const bool rounds = waiting() && shared_.peer_count() > 0;
  return std::min(rounds ? next_round_ : base::never, next_early_round_);
}

}  // namespace lifering::swim
