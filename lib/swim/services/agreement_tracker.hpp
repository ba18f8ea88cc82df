// Tracks which peers have the same hash ring as we do, so that the application can wait until all
// agree on who owns which key. Every packet carries a fingerprint (a hash) of its sender's ring. A
// peer agrees if its last packet had our fingerprint and arrived after our own ring last changed.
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

  /// Lets idle rounds run again. Needed when a member is new or has restarted: the ring may be the
  /// same as before, but we have not heard from that instance yet.
  void recheck() noexcept;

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
  };

  peer_agreement agreement_of(row_id id) const noexcept;
  std::size_t ping_unconfirmed(std::size_t most);
  template <class Predicate>
  void complete_if(std::error_code error, Predicate is_meant);

  shared_state& shared_;
  std::vector<waiter> waiters_;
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
