// Gossip rounds. SWIM sends updates only piggybacked on probes, which is slow. So while updates are
// queued we also send them to a few random members every gossip_interval, as memberlist does. A new
// update does not even wait for that: it triggers an early round within milliseconds.
#pragma once

#include <vector>

#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// Sends queued updates and broadcasts to random members, in gossip rounds.
class disseminator {
 public:
  explicit disseminator(shared_state& shared) : shared_(shared) {}

  /// Schedules an extra gossip round ahead of the periodic one, if an update or broadcast is queued
  /// that has never been sent.
  /// Evidence: the scenario crash-any-moment.
  void schedule_early_round();

  /// Runs the periodic gossip round and the extra round for new updates, if they are due.
  void advance();
  base::time_point next_deadline() const noexcept;

 private:
  /// If every member passes an update on to k peers, about e^-k of the members miss it, and must
  /// wait for a periodic round (Kermarrec, Massoulie and Ganesh, 2003). So an early round grows
  /// with the logarithm of the cluster, as the number of retransmissions does. The gap between
  /// early rounds grows by the same factor, which keeps the highest packet rate the same. Evidence:
  /// the test "the rings of up to 100 members usually agree within 50 ms of a change".
  unsigned early_round_scale() const noexcept;
  void gossip_round(std::size_t fanout);
  /// Sends this member one datagram with queued updates and broadcasts.
  void send_to(member_index id);

  /// The time until the next round. If the queue holds more than fits into one packet, rounds come
  /// more often, so that each update still reaches gossip_peers members per interval.
  /// Evidence: the test "a burst of 200 updates is gossiped within a second".
  base::duration next_round_pause(base::duration interval) const noexcept;

  /// The number of queued updates and broadcasts that have not been sent to any peer yet.
  std::size_t never_sent() const noexcept {
    return shared_.gossip.never_sent() + shared_.broadcasts.never_sent();
  }
  /// A counter that changes whenever a new update or broadcast is queued.
  std::uint64_t generation() const noexcept {
    return shared_.gossip.generation() + shared_.broadcasts.generation();
  }
  /// Whether any update or broadcast is waiting to be sent.
  bool waiting() const noexcept { return shared_.gossip.size() + shared_.broadcasts.waiting() > 0; }

  /// A new update is gossiped after this delay, so that updates that arrive together share a
  /// packet.
  static constexpr base::duration batching_delay = std::chrono::milliseconds(1);
  /// The shortest time between two of the extra gossip rounds that new updates trigger.
  static constexpr base::duration early_round_gap = std::chrono::milliseconds(10);

  shared_state& shared_;
  /// When the next periodic gossip round is due.
  base::time_point next_round_ = shared_.now() + shared_.jitter(shared_.gossip_interval());
  /// When the extra gossip round that a new update has triggered is due, and when the last one ran.
  base::time_point next_early_round_ = base::never;
  base::time_point last_early_round_ = shared_.now() - early_round_gap;
  /// The value of generation() when an extra gossip round last found nothing that it could send. No
  /// further extra round starts until something new is queued.
  std::uint64_t unsendable_generation_ = 0;
  std::vector<member_index> targets_;   ///< The members that the current gossip round is sent to.
  std::size_t updates_per_packet_ = 0;  ///< The most updates in a packet of the last round.
};

}  // namespace lifering::swim
