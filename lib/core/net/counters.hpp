// The counters and gauges of the network layer. cluster/monitor/metrics.cpp turns them into
// metrics.
#pragma once

#include <cstdint>

#include "base/counter.hpp"

namespace lifering::net {

/// The network statistics of one member. Every field must be a base::counter. The gossip protocol
/// has counters of its own, in swim::stats.
struct counters {
  base::counter datagrams_sent{"datagrams_sent", "Total number of datagrams sent."};
  base::counter datagrams_received{"datagrams_received", "Total number of datagrams received."};
  base::counter bytes_sent{"bytes_sent", "Total number of bytes sent to peers over UDP and TCP."};
  base::counter bytes_received{"bytes_received",
                               "Total number of bytes received from peers over UDP and TCP."};

  base::counter streams_opened{"streams_opened",
                               "Total number of outgoing TCP connections opened to peers."};
  base::counter streams_accepted{"streams_accepted",
                                 "Total number of incoming TCP connections accepted from peers."};
  base::counter streams_failed{"streams_failed",
                               "Total number of TCP connections that failed or timed out."};
  base::counter streams_rejected_limit{"streams_rejected",
                                       "Total number of TCP connections rejected because the "
                                       "connection limit (limits.streams) was reached."};
  base::counter streams_rejected_source{
      "streams_rejected_source",
      "Total number of TCP connections rejected because the "
      "per-source limit (limits.streams_per_source) was reached."};
  base::counter accept_errors{"accept_errors",
                              "Total number of failures to accept a TCP connection due to a lack "
                              "of file descriptors or memory."};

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

  base::counter challenges_sent{"challenges_sent", "Total number of handshake challenges sent."};
  base::counter replies_withheld{"replies_withheld",
                                 "Total number of responses withheld from non-members to prevent "
                                 "traffic amplification or overload."};

  base::counter send_errors{
      "send_errors", "Total number of UDP datagrams that the operating system failed to send."};
  base::counter port_closed{"refused", "Total number of ICMP port unreachable errors received."};
  base::counter unreachable{"unreachable",
                            "Total number of ICMP host unreachable errors received."};
};

/// Current sizes of the driver's queues.
struct gauges {
  std::uint64_t streams_open = 0;
  std::uint64_t stream_bytes_queued = 0;    ///< Bytes of streams that are waiting to be sent.
  std::uint64_t datagram_bytes_queued = 0;  ///< Bytes of datagrams that are waiting to be sent.
  std::uint64_t lookups_waiting = 0;        ///< Seeds whose names are being looked up.
};

}  // namespace lifering::net
