// Broadcasts: messages from the application to all members. They are gossiped like updates, and
// delivered once. Gossip can miss a member, so each member numbers its broadcasts and publishes the
// latest number in its record. A member that finds a number missing asks for it (pulls it).
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "swim/membership/local_member.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// Sends the application's broadcasts, delivers those of other members, and fetches missed ones.
class broadcaster {
 public:
  broadcaster(shared_state& shared, local_member& local) : shared_(shared), local_(local) {}

  /// The longest payload that every member can relay in a datagram.
  std::size_t payload_max() const;

  /// Sends to all members. False if the payload is longer than payload_max().
  bool send(const std::string& payload);

  void on_broadcast(const broadcast& received);
  /// Resends the broadcasts that a peer has missed. If the request may be forged (`is_proven` is
  /// false), only one broadcast is sent, so that an attacker can't use us to flood that peer.
  void on_pull(row_id peer, const broadcast_pull& request, bool is_proven);

  /// Called when a member's record was stored, which may reveal broadcasts that we have missed.
  /// `unknown` is true if the member's name was not in the table before.
  void on_record(row_id id, bool unknown);

  /// Asks peers to resend missing broadcasts, where that is due.
  void advance();
  base::time_point next_deadline() const noexcept { return next_pull_; }

 private:
  /// Which broadcasts of one member and epoch (their origin) we have delivered to the application.
  struct delivery_state {
    /// The hash of the broadcasting member's name. It shows when the row_id has been reused for
    /// another member, so that this state must be reset.
    std::uint64_t name_hash = 0;
    /// The broadcasting member's epoch, to which the numbers below belong.
    std::uint64_t epoch = 0;
    std::uint64_t delivered = 0;  ///< All sequence numbers up to this one were delivered.
    /// Bit i is set if number `delivered` + 1 + i was delivered too.
    std::uint64_t delivered_ahead = 0;
    /// The number of the member's latest broadcast, according to its record.
    std::uint64_t latest = 0;
    unsigned pulls = 0;  ///< How often we have asked peers for the missing broadcasts.
    /// When we next ask a peer for the missing broadcasts.
    base::time_point pull_at = base::never;

    /// Counts all broadcasts up to this number as delivered.
    void skip_to(std::uint64_t sequence) noexcept;
  };

  delivery_state& delivery_state_of(row_id id);
  /// Sets the time to ask for missing broadcasts, or cancels it if none is missing.
  void schedule_pull(delivery_state& delivery);
  /// Asks a peer to resend the broadcasts of member `id` that we have missed.
  void pull(row_id id, delivery_state& delivery);

  shared_state& shared_;
  local_member& local_;
  /// Has an entry for each member that has broadcast anything.
  std::map<row_id, delivery_state> deliveries_;
  base::time_point next_pull_ = base::never;  ///< The earliest `pull_at` in `deliveries_`.

  /// We track at most this many broadcasts of a member, starting at the first missing one, because
  /// `delivered_ahead` has one bit for each.
  static constexpr unsigned window = 64;
  /// We give up on a missing broadcast after asking peers for it this many times.
  static constexpr unsigned pulls_max = 16;
  /// The most datagrams that we send in answer to one request for missed broadcasts.
  static constexpr std::size_t answer_datagrams_max = 8;
};

}  // namespace lifering::swim
