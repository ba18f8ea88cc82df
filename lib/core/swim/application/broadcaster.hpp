// Broadcasts: messages from the application to all members. They are gossiped like updates, and
// delivered once. Gossip can miss a member, so each member numbers its broadcasts and publishes the
// latest number in its record. A member that finds a number missing requests it (pulls it).
// Each broadcast carries its age, and a member delivers none that was sent before it started.
#pragma once

#include <bitset>
#include <cstdint>
#include <map>
#include <string>

#include "swim/membership/local_member.hpp"
#include "swim/state/shared_state.hpp"
#include "swim/values/input.hpp"

namespace lifering::swim {

/// Sends the application's broadcasts, delivers those of other members, and fetches missed ones.
class broadcaster {
 public:
  broadcaster(shared_state& shared, local_member& local) : shared_(shared), local_(local) {}

  /// The longest payload that every member can relay in a datagram.
  std::size_t max_payload() const;

  /// Sends the command's payload to all members. Errors: message_too_large; busy if that would
  /// displace a broadcast that peers may still have to pull.
  completed send(const send_command& command);

  void on_broadcast(const broadcast& received);
  /// Resends the broadcasts that a peer has missed. If the request may be forged (`trust` is
  /// below `vouch`), only one broadcast is sent, so that an attacker can't use us to flood that
  /// peer.
  void on_pull(member_index peer, const broadcast_pull& request, trust_level trust);

  /// Called when a member's record was stored, which may reveal broadcasts that we have missed.
  /// `unknown` is true if the member's name was not in the table before.
  void on_record(member_index id, bool unknown);

  /// Requests missing broadcasts from peers, where that is due.
  void advance();
  base::time_point next_deadline() const noexcept { return next_pull_; }

 private:
  /// We track as many broadcasts of a member as it keeps, starting at the first missing one.
  static constexpr std::size_t window = broadcast_queue::max_kept;

  /// Which broadcasts of one member and epoch (their origin) we have delivered to the application.
  struct delivery_state {
    /// The hash of the broadcasting member's name. It shows when the member_index has been reused
    /// for another member, so that this state must be reset.
    std::uint64_t name_hash = 0;
    /// The broadcasting member's epoch, to which the numbers below belong.
    std::uint64_t epoch = 0;
    std::uint64_t delivered = 0;  ///< All sequence numbers up to this one were delivered.
    /// Bit i is set if number `delivered` + 1 + i was delivered too.
    std::bitset<window> delivered_ahead{};
    /// The number of the member's latest broadcast, according to its record.
    std::uint64_t latest = 0;
    unsigned pulls = 0;  ///< How often we have requested the missing broadcasts.
    /// When we next request the missing broadcasts.
    base::time_point pull_at = base::never;

    /// Counts all broadcasts up to this number as delivered.
    void skip_to(std::uint64_t sequence) noexcept;
  };

  delivery_state& delivery_state_of(member_index id);
  /// Stops waiting for the broadcasts up to this number, and counts the missing ones as missed.
  void give_up_to(delivery_state& delivery, std::uint64_t sequence) noexcept;
  /// Sets the time to request missing broadcasts, or cancels it if none is missing.
  void schedule_pull(delivery_state& delivery);
  /// Sends a peer a request for the broadcasts of member `id` that we have missed.
  void pull(member_index id, delivery_state& delivery);

  shared_state& shared_;
  local_member& local_;
  /// Has an entry for each member that has broadcast anything.
  std::map<member_index, delivery_state> deliveries_;
  base::time_point next_pull_ = base::never;  ///< The earliest `pull_at` in `deliveries_`.

  /// For how many probe intervals an origin keeps each broadcast at least, so that peers can pull
  /// it. With `window`, this limits the rate of a member's broadcasts.
  static constexpr int retention_intervals = 20;
  /// The most origins that we pull from at a time. A newcomer pulls once from every origin.
  static constexpr std::size_t pulls_per_round = 32;
  /// We give up on a missing broadcast after requesting it this many times.
  static constexpr unsigned max_pulls = 16;
  /// The most datagrams that we send in response to one request for missed broadcasts.
  static constexpr std::size_t max_response_datagrams = 8;
};

}  // namespace lifering::swim
