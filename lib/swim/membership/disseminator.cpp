#include "swim/membership/disseminator.hpp"

#include <algorithm>

namespace lifering::swim {

void disseminator::schedule_urgent_round() {
  if (fresh() == 0 || generation() == unsendable_) return;
  if (shared_.others() == 0) return;  // Updates wait for the first peer.
  if (next_urgent_ == base::never) {
    next_urgent_ = std::max(shared_.now + gather, last_urgent_ + urgent_gap);
  }
}

void disseminator::advance() {
  if (next_urgent_ <= shared_.now) {
    next_urgent_ = base::never;
    last_urgent_ = shared_.now;
    const std::size_t before = fresh();
    if (before > 0) round();
    // Nothing may have been sent: a suspicion of our only peer has nobody to go to. Such an update
    // is left to the regular rounds, or early rounds would follow each other without end.
    if (fresh() == before) unsendable_ = generation();
    schedule_urgent_round();
  }
  if (next_round_ <= shared_.now) {
    base::duration interval = shared_.gossip_interval();
    if (waiting()) {
      round();
      interval = shared_.paced(pace(interval));
    }
    next_round_ += interval;
    if (next_round_ <= shared_.now) next_round_ = shared_.now + interval;
  }
}

void disseminator::round() {
  const std::size_t wanted =
      std::min<std::size_t>(shared_.settings.timing.gossip_peers, shared_.others());
  if (wanted == 0) return;
  targets_.clear();
  carried_ = 0;
  for (std::size_t draws = 0; targets_.size() < wanted && draws < 8 * wanted; ++draws) {
    const row_id drawn = shared_.random_peer();
    if (std::ranges::find(targets_, drawn) == targets_.end()) {
      targets_.push_back(drawn);
    }
  }
  for (const row_id target : targets_) {
    if (!waiting()) return;
    send_to(target);
  }
  // Now and then we also gossip to a member that has failed recently. If it is in fact alive, it
  // thus learns of its failure and can refute it.
  if (shared_.random.chance(1, 4)) {
    const row_id gone = shared_.table.random_failed(shared_.random, 32);
    if (gone != no_row &&
        shared_.now - shared_.table.at(gone).since < 60 * shared_.probe_interval()) {
      send_to(gone);
    }
  }
}

void disseminator::send_to(row_id id) {
  packet& told = shared_.datagram(id);
  shared_.piggyback(told, id);
  carried_ = std::max(carried_, told.updates.size());
}

base::duration disseminator::pace(base::duration interval) const noexcept {
  const std::size_t left = shared_.gossip.size();
  if (carried_ == 0 || left <= carried_) return interval;
  return std::max<base::duration>(
      interval * static_cast<std::int64_t>(carried_) / static_cast<std::int64_t>(left), urgent_gap);
}

base::time_point disseminator::next_deadline() const noexcept {
  const bool rounds = waiting() && shared_.others() > 0;
  return std::min(rounds ? next_round_ : base::never, next_urgent_);
}

}  // namespace lifering::swim
