// Tracks what the rings of our peers look like, so that the application can wait for them. A peer
// can confirm two things:
//
//  - Its rings have our current record. Each of its pings and acks says which incarnation of our
//    record they have reached. That stays true whatever other members do, so this wait ends also in
//    a cluster that never stops changing. A leave waits only for this. While we drain, a peer
//    whose member list differs from ours counts only after two probe intervals.
//  - Its rings are equal to ours. Every packet carries a checksum (`fingerprint`) of its sender's
//    rings, and a peer agrees if its last packet had ours and arrived after our rings last changed.
//    A command always waits for our record as well, because equal checksums can mislead: if we make
//    a change and undo it, a peer that has applied neither has our checksum, but is about to apply
//    the change.
//
// Regular probes would take minutes to reach every peer of a large cluster. So peers that have not
// yet confirmed get extra pings, in rounds. An idle round has a few pings, once per probe interval
// after a change of the ring. An urgent round has many, and runs while a command waits.
#pragma once

#include <cstdint>
#include <system_error>
#include <vector>

#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// Tracks which peers have our current record in their rings, and which have the same rings as we.
class agreement_tracker {
 public:
  explicit agreement_tracker(shared_state& shared) noexcept : shared_(shared) {}

  /// Stores the checksum of our current rings, with which the peers' checksums are compared.
  void set_fingerprint(std::uint64_t fingerprint) noexcept;
  std::vector<peer_observation> peers() const;

  /// Called when the member `id` is new or has restarted. What its earlier process has confirmed no
  /// longer counts, so we start pinging unconfirmed peers again, even if the ring is unchanged.
  void on_new_epoch(member_index id) noexcept;

  /// Notes which incarnation (version) of our own record the sender has built into its rings.
  void on_packet(member_index peer, const packet& content);

  /// Starts a command that completes once all peers have confirmed our record or our rings.
  void wait(const agree_command& command);
  /// Ends the pending command with this id, which completes with errc::canceled.
  void cancel(command_id target);
  void stop();

  /// Returns true if the ack matches one of the pings that this class has sent to get
  /// confirmations.
  bool on_ack(std::uint64_t sequence, member_index peer) noexcept;

  /// Completes each waiting agree_command that all peers have confirmed. Called after each input.
  void complete_confirmed();

  /// Times out waiting commands, and sends the next round of pings if it is due.
  void advance();
  base::time_point next_deadline() const noexcept;

 private:
  /// A pending agree_command, which completes once all peers have given the confirmation `wanted`.
  struct waiter {
    command_id id;
    base::time_point deadline;
    confirmation wanted;
    std::uint64_t incarnation;  ///< The incarnation of our record when the command began to wait.
  };

  /// Whether the rings of peer `id` equal ours, according to the checksum in its last packet.
  peer_agreement agreement_of(member_index id) const noexcept;
  /// Whether peer `id` has confirmed what this command waits for.
  bool has_confirmed(member_index id, const waiter& waiting) const noexcept;
  /// Whether we still lack a confirmation from peer `id`, which an extra ping could fetch.
  bool needs_ping(member_index id) const noexcept;
  /// Discards what peers have confirmed if our epoch has changed. They confirm version numbers
  /// (incarnations) of our record, and those start at 1 again in each epoch.
  void reset_if_our_epoch_changed();
  /// Allows a new series of pings to the peers whose rings are not known to equal ours. These pings
  /// are sent even while no command waits.
  void restart_idle_rounds() noexcept;
  /// Pings up to `limit` peers that have not yet confirmed our record or our rings. Returns how
  /// many it has pinged.
  std::size_t ping_unconfirmed(std::size_t limit);
  /// Ends the pending commands that the predicate selects, and reports `error` for them.
  template <class Predicate>
  void complete_if(std::error_code error, Predicate should_complete);

  shared_state& shared_;
  std::vector<waiter> waiters_;  ///< The commands that still lack confirmations from peers.
  /// For each peer, indexed by member_index: the highest incarnation (version) of our own record
  /// that the peer's rings are known to contain. It is valid only for our epoch `epoch_`.
  std::vector<std::uint64_t> confirmed_;
  std::uint64_t epoch_ = 0;  ///< Our own epoch when the entries of `confirmed_` were collected.
  base::time_point ring_changed_ = shared_.now();  ///< When the checksum of our rings last changed.
  base::time_point waiting_since_{};  ///< When the first of the current commands began to wait.
  /// When a command began to wait for our latest record.
  base::time_point record_awaited_since_{};
  base::time_point last_round_{};  ///< When we last sent a round of extra pings.
  std::uint64_t sequence_ = 0;     ///< The sequence number that all pings of the last round share.
  /// How many more background pings may check whether the peers' rings equal ours. The limit exists
  /// because a peer may never respond. It doesn't apply while the application waits for agreement.
  std::size_t pings_left_ = 0;

  /// With more peers than this, we ping for ring checksums only while a command waits. Doing so
  /// after every ring change costs one ping for each pair of members.
  static constexpr std::size_t max_idle_peers = 256;
  static constexpr std::size_t pings_per_idle_round = 8;      ///< While no command waits.
  static constexpr std::size_t pings_per_urgent_round = 128;  ///< While a command waits.
};

}  // namespace lifering::swim
