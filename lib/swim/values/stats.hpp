// What a protocol machine reports about itself: counters, gauges, and findings about its peers.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/time.hpp"
#include "swim/values/record.hpp"

namespace lifering::swim {

/// Counters, which only grow.
struct stats {
  // Probes.
  std::uint64_t probes = 0;
  std::uint64_t probes_failed = 0;
  std::uint64_t indirect_probes = 0;
  std::uint64_t stream_probes = 0;
  std::uint64_t stream_probes_saved = 0;  ///< Probes that were answered over TCP first.
  std::uint64_t udp_blocked = 0;          ///< Times that a peer answered over TCP but not over UDP.
  std::uint64_t tcp_blocked = 0;
  std::uint64_t presumed_acks = 0;  ///< See admission::presumes_alive().
  std::uint64_t nacks_missed = 0;
  std::uint64_t round_trips = 0;              ///< Number of measured round trips.
  std::uint64_t round_trip_microseconds = 0;  ///< Their sum.
  std::uint64_t late_wakes = 0;  ///< Calls that came so late that deadlines were extended.
  std::uint64_t stalls = 0;

  // Membership.
  std::uint64_t suspicions_raised = 0;
  std::uint64_t suspicions_heard = 0;
  std::uint64_t suspicions_confirmed = 0;
  std::uint64_t refutations = 0;
  std::uint64_t failures_declared = 0;
  std::uint64_t isolations = 0;
  std::uint64_t hold_downs = 0;  ///< Times that we stayed out of the ring for flapping.

  // Views.
  std::uint64_t syncs_started = 0;
  std::uint64_t syncs_served = 0;
  std::uint64_t digest_mismatches = 0;
  std::uint64_t compares_started = 0;
  std::uint64_t delta_rows_sent = 0;

  // Dropped input, by reason.
  std::uint64_t dropped_wrong_placement = 0;
  std::uint64_t dropped_from_self = 0;
  std::uint64_t dropped_bad_sender = 0;
  std::uint64_t dropped_not_for_us = 0;
  std::uint64_t dropped_unknown_sequence = 0;
  std::uint64_t dropped_bad_accuser = 0;
  std::uint64_t dropped_accuser_limit = 0;
  std::uint64_t dropped_not_allowed = 0;
  std::uint64_t dropped_bad_record = 0;
  std::uint64_t dropped_beyond_window = 0;
  std::uint64_t dropped_member_limit = 0;
  std::uint64_t dropped_unanswered = 0;  ///< Candidates that answered no ping.
  std::uint64_t dropped_stream_limit = 0;
  std::uint64_t dropped_query_limit = 0;
  std::uint64_t dropped_unexpected_frame = 0;

  // Gossip.
  std::uint64_t updates_sent = 0;
  std::uint64_t updates_received = 0;
  std::uint64_t updates_new = 0;
  std::uint64_t tombstones_evicted = 0;

  // Broadcasts of applications.
  std::uint64_t broadcasts_delivered = 0;
  std::uint64_t broadcasts_early = 0;   ///< Arrived before their origin's record.
  std::uint64_t broadcasts_missed = 0;  ///< Not received after all pulls.

  friend bool operator==(const stats&, const stats&) = default;
};

/// Current values, computed on request.
struct gauges {
  // Updates in the gossip queue, in order of urgency.
  std::uint64_t queued_leaves = 0;
  std::uint64_t queued_failures = 0;
  std::uint64_t queued_suspicions = 0;
  std::uint64_t queued_refutations = 0;
  std::uint64_t queued_joins = 0;
  std::uint64_t queued_metadata = 0;
  std::uint64_t queued_broadcasts = 0;

  std::uint64_t suspicions = 0;  ///< Running suspicion timers.

  // Over all peers, in microseconds.
  std::uint64_t round_trip = 0;  ///< Smoothed; 0 until one was measured.
  std::uint64_t round_trip_deviation = 0;
  std::uint64_t probe_timeout = 0;  ///< Derived from the two values above.
};

/// How a peer's ring compares with ours.
enum class peer_agreement : std::uint8_t {
  agrees,
  differs,
  unknown,  ///< The peer has not been heard since our own ring changed.
};

/// What the packets of another present member have told us.
struct peer_observation {
  record_ptr record;
  std::optional<base::time_point> heard;     ///< When its last packet arrived.
  std::optional<base::duration> round_trip;  ///< The last one measured.
  std::uint64_t fingerprint = 0;             ///< Of its ring, as of that packet.
  peer_agreement agreement = peer_agreement::unknown;
};

enum class transport_protocol : std::uint8_t { udp, tcp };

/// UDP reaches a member and TCP does not, or the other way round. The cause is usually a firewall.
struct blocked_path {
  record_ptr peer;
  transport_protocol protocol;  ///< The blocked one.
  base::time_point seen;
  /// False until the peer has answered by the other protocol. Until then it may simply be dead.
  bool is_certain;
};

/// Why the last attempt to join through a seed, or one of its addresses, failed.
struct seed_report {
  std::string seed;
  std::string why;
};

}  // namespace lifering::swim
