// The parameters of a protocol machine: the user's options, and what the shell derives from them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/options.hpp>
#include <optional>
#include <string>

#include "swim/values/message.hpp"
#include "swim/values/record.hpp"

namespace lifering::swim {

struct config {
  protocol_options timing{};
  limit_options limits{};

  /// The placement's id goes into every packet, and a peer with another one is refused. The name
  /// is for the message of that refusal.
  std::uint64_t placement = 0;
  std::string placement_name;

  /// Bytes that a packet may take in a datagram: the datagram limit less the codec's overhead.
  std::size_t datagram_budget = 1400;
  /// Further bytes for a datagram without member records, in which the codec needs no vouchers.
  std::size_t vouching_room = 0;

  /// Bytes that a packet may take in a stream frame. A frame is handled in one call, so this bounds
  /// the longest call: some 150 members with little metadata, or 0.3 ms.
  std::size_t frame_budget = std::size_t{20} * 1024;

  bool take_all_when_isolated = false;  ///< As options::take_all_when_isolated.

  unsigned local_health_max = 8;         ///< Lifeguard's S: the score's highest value.
  unsigned suspicion_confirmations = 3;  ///< Lifeguard's K.
  unsigned suspicions_per_accuser = 16;  ///< In ten probe intervals; more are dropped and counted.
  unsigned leave_acks = 3;               ///< Peers that must acknowledge a leave.

  /// Whether a member may have this address (options::allow). Empty: every address is allowed.
  std::function<bool(const endpoint&)> allows;

  /// Asked before a reliable message of that many bytes is accepted: the application's reason for
  /// refusing it, if any. Empty: all messages are accepted.
  std::function<std::optional<refusal_reason>(std::size_t)> refuses;

  /// Lets the machines of a simulation share equal records. Empty: each keeps its own copies.
  std::function<record_ptr(record_ptr)> intern;
};

}  // namespace lifering::swim
