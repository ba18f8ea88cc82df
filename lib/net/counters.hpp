// The counters and gauges of the network layer. cluster/monitor/metrics.cpp turns them into
// metrics.
#pragma once

#include <cstdint>

#include "base/counter.hpp"

namespace lifering::net {

/// The network statistics of one member. Every field must be a base::counter. The gossip protocol
/// has counters of its own, in swim::stats.
struct counters {
  base::counter datagrams_sent{"datagrams_sent", "Datagrams sent."};
  base::counter datagrams_received{"datagrams_received", "Datagrams received."};
  base::counter bytes_sent{"bytes_sent", "Bytes sent in datagrams and streams."};
  base::counter bytes_received{"bytes_received", "Bytes received in datagrams and streams."};

  base::counter streams_opened{"streams_opened", "Streams opened to peers."};
  base::counter streams_accepted{"streams_accepted", "Streams accepted from peers."};
  base::counter streams_failed{"streams_failed", "Streams that failed or timed out."};
  base::counter streams_refused_limit{"streams_refused",
                                      "Streams refused because too many were open."};
  base::counter streams_refused_source{"streams_refused_source",
                                       "Streams refused because too many came from one source."};
  base::counter accept_errors{"accept_errors", "Accepts that lacked descriptors or memory."};

  // Datagrams and frames that were dropped. <lifering/cluster/metrics.hpp> explains the reasons.
  base::counter dropped_not_ours = base::dropped("not_ours");  ///< Packets of another protocol.
  base::counter dropped_malformed = base::dropped("malformed");
  base::counter dropped_over_limit = base::dropped("over_limit");  ///< A field was too long.
  base::counter dropped_wrong_cluster = base::dropped("wrong_cluster");
  base::counter dropped_wrong_version = base::dropped("wrong_version");
  base::counter dropped_wrong_transport = base::dropped("wrong_transport");
  base::counter dropped_too_large = base::dropped("too_large");
  /// Input from the application's transport that was dropped because our queue for it was full.
  base::counter dropped_no_room = base::dropped("no_room");
  /// Traffic that was dropped because the peer's address is not in `options::allow`.
  base::counter dropped_not_allowed = base::dropped("not_allowed");
  base::counter dropped_not_encrypted = base::dropped("not_encrypted");
  base::counter dropped_cannot_decrypt = base::dropped("cannot_decrypt");
  base::counter dropped_repeated = base::dropped("repeated");  ///< Duplicated or replayed packets.
  /// ICMP errors that we can't match to a datagram that we sent, and that may be forged.
  base::counter dropped_unknown_icmp = base::dropped("unknown_icmp");
  /// Encrypted packets whose sender has not yet proved, by a handshake, that they are no replays.
  base::counter dropped_unverified = base::dropped("unverified");

  base::counter challenges_sent{"challenges_sent", "Handshake challenges sent."};
  base::counter replies_withheld{
      "replies_withheld", "Replies to non-members withheld against amplification or overload."};

  base::counter send_errors{"send_errors", "Datagrams that the system refused to send."};
  base::counter refused{"refused", "ICMP errors for a closed port."};
  base::counter unreachable{"unreachable", "ICMP errors for an unreachable host."};
};

/// Current sizes of the driver's queues.
struct gauges {
  std::uint64_t streams_open = 0;
  std::uint64_t stream_bytes_queued = 0;    ///< Bytes of streams that are waiting to be sent.
  std::uint64_t datagram_bytes_queued = 0;  ///< Bytes of datagrams that are waiting to be sent.
  std::uint64_t lookups_waiting = 0;        ///< Seeds whose names are being looked up.
};

}  // namespace lifering::net
