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

class broadcaster {
 public:
  broadcaster(shared_state& shared, local_member& local) : shared_(shared), local_(local) {}

  /// The longest payload that every member can relay in a datagram.
  std::size_t payload_max() const;

  /// Sends to all members. False if the payload is longer than payload_max().
  bool send(const std::string& payload);

  void on_broadcast(const broadcast& received);
  /// A request that may be forged (see judged_sender::is_proven) is answered with one broadcast
  /// only.
  void on_pull(row_id peer, const broadcast_pull& request, bool is_proven);

  /// A record was accepted; `unknown` if its name was not in the table before.
  void on_record(row_id id, bool unknown);

  void advance();
  base::time_point next_deadline() const noexcept { return next_pull_; }

 private:
  /// Which broadcasts of one member and epoch (their origin) we have delivered to the application.
  struct delivery_state {
    /// The hash of the origin's name, to notice when its row has been reused.
    std::uint64_t name_hash = 0;
    std::uint64_t epoch = 0;
    std::uint64_t delivered = 0;  ///< All sequence numbers up to this one were delivered.
    /// Bit i is set if number `delivered` + 1 + i was delivered too.
    std::uint64_t delivered_ahead = 0;
    std::uint64_t latest = 0;  ///< The sequence number in the origin's latest record.
    unsigned pulls = 0;
    base::time_point pull_at = base::never;

    /// Counts all broadcasts up to this number as delivered.
    void skip_to(std::uint64_t sequence) noexcept;
  };

  delivery_state& delivery_state_of(row_id id);
  void schedule_pull(delivery_state& delivery);
  void pull(row_id id, delivery_state& delivery);

  shared_state& shared_;
  local_member& local_;
  /// Has an entry for each member that has broadcast anything.
  std::map<row_id, delivery_state> deliveries_;
  base::time_point next_pull_ = base::never;

  /// How far a broadcast's number may be ahead of the first missing one; the bits of
  /// `delivered_ahead`.
  static constexpr unsigned window = 64;
  /// We stop asking for a missing broadcast after this many pulls.
  static constexpr unsigned pulls_max = 16;
  /// The most datagrams that we send in answer to one pull.
  static constexpr std::size_t answer_datagrams_max = 8;
};

}  // namespace lifering::swim
