// Tracks what the rings of our peers look like, so that the application can wait for them. A peer
// can confirm two things:
//
//  - Its rings have our current record. Each of its pings and acks says which incarnation of our
//    record they have reached. That stays true whatever other members do, so this wait ends also in
//    a cluster that never rests. A leave needs no more.
//  - Its rings are equal to ours. Every packet carries a fingerprint (a hash) of its sender's
//    rings, and a peer agrees if its last packet had ours and arrived after our rings last changed.
//    A command asks for this only together with the first. After a change and its reversal, a peer
//    that has built neither has our fingerprint too, and is about to build the first.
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

class agreement_tracker {
 public:
  explicit agreement_tracker(shared_state& shared) noexcept : shared_(shared) {}

  void set_fingerprint(std::uint64_t fingerprint) noexcept;
  std::vector<peer_observation> peers() const;

  /// We have not heard from this instance yet, so what an earlier one in its row has confirmed is
  /// void. Idle rounds run again, although the ring may be the same as before.
  void on_new_instance(row_id id) noexcept;

  /// Notes which of our records the sender's rings have.
  void on_packet(row_id by, const packet& content);

  void wait(const agree_command& command);
  void cancel(command_id target);
  void stop();

  /// True if the ack answers one of our extra pings.
  bool on_ack(std::uint64_t sequence, row_id by) noexcept;

  /// Completes the waiting commands if all peers agree. Called after each input.
  void check();

  void advance();
  base::time_point next_deadline() const noexcept;

 private:
  struct waiter {
    command_id id;
    base::time_point deadline;
    confirmation wanted;
    std::uint64_t incarnation;  ///< Of our record when the command began to wait.
  };

  peer_agreement agreement_of(row_id id) const noexcept;
  bool has_confirmed(row_id id, const waiter& to) const noexcept;
  bool needs_ping(row_id id) const noexcept;
  void follow_epoch();
  void restart_idle_rounds() noexcept;
  std::size_t ping_unconfirmed(std::size_t most);
  template <class Predicate>
  void complete_if(std::error_code error, Predicate is_meant);

  shared_state& shared_;
  std::vector<waiter> waiters_;
  /// By row: the highest of our incarnations in `epoch_` that the peer's rings are known to have.
  std::vector<std::uint64_t> in_rings_;
  std::uint64_t epoch_ = 0;
  base::time_point ring_changed_ = shared_.now;
  base::time_point waiting_since_{};
  base::time_point last_round_{};
  std::uint64_t sequence_ = 0;  ///< Shared by the pings of the last round.
  /// The pings that idle rounds may still send. They are limited, because a peer may never answer.
  std::size_t pings_left_ = 0;

  /// Idle rounds cost one ping for each pair of members after each change, so clusters with more
  /// peers than this go without them.
  static constexpr std::size_t idle_peers_max = 256;
  static constexpr std::size_t pings_per_idle_round = 8;
  static constexpr std::size_t pings_per_urgent_round = 128;
};

}  // namespace lifering::swim
