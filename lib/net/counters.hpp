// What the shell counts, by reason. Counters only grow.
#pragma once

#include <cstdint>

namespace lifering::net {

/// What the driver counts beside the machine's own counters.
struct counters {
  std::uint64_t datagrams_sent = 0;
  std::uint64_t datagrams_received = 0;
  std::uint64_t bytes_sent = 0;      ///< Of datagrams and streams.
  std::uint64_t bytes_received = 0;  ///< Of datagrams and streams.

  std::uint64_t streams_opened = 0;
  std::uint64_t streams_accepted = 0;
  std::uint64_t streams_failed = 0;
  std::uint64_t streams_refused_limit = 0;   ///< Over the limit of open streams.
  std::uint64_t streams_refused_source = 0;  ///< Over the limit for one source.
  std::uint64_t accept_errors = 0;           ///< Pauses in accepting: no descriptors, no memory.

  // Dropped input, datagrams and frames alike.
  std::uint64_t dropped_not_ours = 0;    ///< No packet of this protocol at all.
  std::uint64_t dropped_malformed = 0;   ///< Truncated, overlong or with an invalid field.
  std::uint64_t dropped_over_limit = 0;  ///< A field or count exceeds its limit.
  std::uint64_t dropped_wrong_cluster = 0;
  std::uint64_t dropped_wrong_version = 0;
  std::uint64_t dropped_too_large = 0;       ///< A datagram beyond our limit.
  std::uint64_t dropped_no_room = 0;         ///< The queue from a transport was full.
  std::uint64_t dropped_not_allowed = 0;     ///< From or to outside the allowed networks.
  std::uint64_t dropped_not_encrypted = 0;   ///< Plain, where encrypted is required.
  std::uint64_t dropped_cannot_decrypt = 0;  ///< Encrypted, and no key of ours opens it.
  std::uint64_t dropped_repeated = 0;        ///< A replayed encrypted packet.
  std::uint64_t dropped_unverified = 0;      ///< Encrypted, but before its sender's handshake.

  std::uint64_t challenges_sent = 0;   ///< Handshake challenges sent.
  std::uint64_t replies_withheld = 0;  ///< To non-members: too large, or under congestion.

  std::uint64_t send_errors = 0;  ///< Datagrams that our own host didn't take.
  std::uint64_t refused = 0;      ///< ICMP "port unreachable" messages received.
  std::uint64_t unreachable = 0;  ///< Other ICMP errors received.

  friend bool operator==(const counters&, const counters&) = default;
};

/// Current sizes of the driver's queues.
struct gauges {
  std::uint64_t streams_open = 0;
  std::uint64_t stream_bytes_queued = 0;    ///< Of all streams, not yet taken by the system.
  std::uint64_t datagram_bytes_queued = 0;  ///< Of datagrams, not yet taken by the system.
  std::uint64_t lookups_waiting = 0;        ///< Seeds whose names are being looked up.

  friend bool operator==(const gauges&, const gauges&) = default;
};

}  // namespace lifering::net
