// What a protocol state machine reports about itself: counters, gauges, and findings about its
// peers.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/counter.hpp"
#include "base/time.hpp"
#include "swim/values/record.hpp"

namespace lifering::swim {

/// Counters, which only grow. Every field must be a base::counter, because each is automatically
/// exported as a metric.
struct stats {
  // Probes.
  base::counter probes{"probes", "Total number of failure detection probes started."};
  base::counter probes_failed{
      "probes_failed",
      "Total number of probes that received neither a direct nor an indirect ack."};
  base::counter indirect_probes{"indirect_probes",
                                "Total number of indirect probes requested from peers."};
  base::counter stream_probes{"stream_probes", "Total number of fallback probes sent over TCP."};
  base::counter stream_probes_saved{"stream_probes_saved",
                                    "Total number of probes that succeeded only over TCP."};
  base::counter udp_blocked{"udp_blocked",
                            "Total number of times a peer responded over TCP but not over UDP."};
  base::counter tcp_blocked{"tcp_blocked",
                            "Total number of times a peer responded over UDP but not over TCP."};
  base::counter nacks_missed{
      "nacks_missed", "Total number of indirect probes that received neither an ack nor a nack."};
  base::counter round_trips{"round_trips", "Total number of ping round-trip time samples."};
  base::counter round_trip_microseconds{"round_trip_sum_microseconds",
                                        "Sum of all measured ping round-trip times."};
  /// How often our process woke up late, so that we postponed the deadlines of probes and
  /// suspicions rather than blame a peer for the missing acks.
  base::counter late_wakes{"late_wakes",
                           "Total number of times probe deadlines were extended because of a CPU "
                           "scheduling delay on this member."};
  base::counter stalls{"stalls", "Total number of process pauses detected on this member."};

  // Membership.
  base::counter suspicions_raised{"suspicions_raised",
                                  "Total number of times this member marked a peer as suspect."};
  base::counter suspicions_heard{"suspicions_heard",
                                 "Total number of suspect messages received through gossip."};
  base::counter suspicions_confirmed{"suspicions_confirmed",
                                     "Total number of suspicions confirmed by another member."};
  base::counter refutations{
      "refutations",
      "Total number of times this member refuted a gossip message about its own state."};
  base::counter failures_declared{"failures_declared",
                                  "Total number of times this member declared a peer failed."};
  base::counter exits_seen{"exits_seen",
                           "Total number of crashes that this member detected first, by the close "
                           "of its watch connection."};
  base::counter isolations{"isolations",
                           "Total number of times this member lost contact with all peers."};
  base::counter flap_dampings{"flap_dampings",
                              "Total number of times this member was temporarily drained "
                              "because it failed repeatedly (flap damping)."};

  // Views.
  base::counter syncs_started{"syncs_started",
                              "Total number of push/pull state syncs initiated by this member."};
  base::counter syncs_served{"syncs_served",
                             "Total number of push/pull state syncs initiated by peers."};
  base::counter digest_mismatches{
      "digest_mismatches",
      "Total number of times a peer's member list digest differed from the local digest."};
  /// A view is a member's list of all members.
  base::counter compares_started{
      "compares_started",
      "Total number of entry-by-entry member list comparisons started with peers."};
  base::counter delta_entries_sent{
      "delta_rows_sent",
      "Total number of member list entries sent to peers to reconcile differences."};

  // Dropped input, by reason.
  /// The sender maps keys to members by another algorithm than we do.
  base::counter dropped_wrong_placement = base::dropped("wrong_placement");
  base::counter dropped_from_self = base::dropped("from_self");
  /// The sender is invalid, or is not allowed to send this.
  base::counter dropped_bad_sender = base::dropped("bad_sender");
  /// The packet was addressed to another process, such as an earlier one at our address.
  base::counter dropped_not_for_us = base::dropped("not_for_us");
  /// An ack or nack that matches no pending probe.
  base::counter dropped_unknown_sequence = base::dropped("unknown_sequence");
  /// A suspicion or failure reported in the name of an unknown or implausible member.
  base::counter dropped_bad_accuser = base::dropped("bad_accuser");
  /// A member's record has an address that the option `allow` does not permit, so that member is
  /// not admitted.
  base::counter dropped_not_allowed = base::dropped("member_not_allowed");
  base::counter dropped_bad_record = base::dropped("bad_record");
  /// An epoch or incarnation so high that it is probably forged.
  base::counter dropped_beyond_window = base::dropped("beyond_window");
  /// A new member was ignored, because the cluster has the most members that are allowed.
  base::counter dropped_member_limit = base::dropped("member_limit");
  /// A would-be member did not respond to our ping, or too many were waiting for that check.
  base::counter dropped_unresponsive = base::dropped("unanswered");
  /// A peer's TCP connection was rejected, because too many are open or we have stopped.
  base::counter dropped_stream_limit = base::dropped("stream_limit");
  /// A peer's query was ignored, because our application has too many pending ones.
  base::counter dropped_query_limit = base::dropped("query_limit");
  base::counter dropped_unexpected_frame = base::dropped("unexpected_frame");

  // Gossip.
  base::counter updates_sent{"updates_sent", "Total number of membership updates sent."};
  base::counter updates_received{"updates_received",
                                 "Total number of membership updates received."};
  base::counter updates_new{
      "updates_new",
      "Total number of received membership updates that changed the local member list."};
  /// A tombstone is the entry of a failed or left member. Their number is limited.
  base::counter tombstones_evicted{
      "tombstones_evicted",
      "Total number of tombstones evicted because the limit (limits.tombstones) was reached."};

  // Broadcasts of applications.
  base::counter broadcasts_delivered{"broadcasts_delivered",
                                     "Total number of application broadcasts received."};
  base::counter broadcasts_early{"broadcasts_early",
                                 "Total number of broadcasts dropped because the sender's member "
                                 "list entry was missing or out of date."};
  base::counter broadcasts_missed{
      "broadcasts_missed",
      "Total number of missed broadcasts that could not be recovered from peers."};
};

// These count a dropped input, so that a handler can end in one line: `return drop(reason)`, or
// `return reject(reason)` if the handler returns false for bad input.
inline void drop(base::counter& reason) noexcept {
  ++reason;
}
inline bool reject(base::counter& reason) noexcept {
  ++reason;
  return false;
}

/// Current values, computed on request.
struct gauges {
  // Updates in the gossip queue, in order of urgency.
  std::uint64_t queued_leaves = 0;
  std::uint64_t queued_failures = 0;
  std::uint64_t queued_suspicions = 0;
  std::uint64_t queued_refutations = 0;
  std::uint64_t queued_joins = 0;
  std::uint64_t queued_metadata = 0;  ///< Any other changes of a member's record.
  std::uint64_t queued_broadcasts = 0;

  std::uint64_t suspicions = 0;  ///< Running suspicion timers.
  /// Exchanges of member lists that are connected and wait for the peer's response.
  std::uint64_t exchanges_awaited = 0;

  // The round trip over all peers, in microseconds.
  std::uint64_t round_trip = 0;  ///< Smoothed; 0 until one was measured.
  std::uint64_t round_trip_deviation = 0;
  /// The current ping timeout, derived from the round trip and its deviation.
  std::uint64_t probe_timeout = 0;
};

/// How a peer's ring compares with ours.
enum class peer_agreement : std::uint8_t {
  agrees,
  differs,
  unknown,  ///< Our ring has changed since the peer's last packet, or the peer rejects us.
};

/// What the packets of another present member have told us.
struct peer_observation {
  record_ptr record;
  std::optional<base::time_point> heard;     ///< When its last packet arrived.
  std::optional<base::duration> round_trip;  ///< The last round trip that we measured to it.
  std::uint64_t fingerprint = 0;             ///< The ring checksum in its last packet.
  peer_agreement agreement = peer_agreement::unknown;
};

enum class transport_protocol : std::uint8_t { udp, tcp };

/// UDP reaches a member and TCP does not, or the other way round. The cause is usually a firewall.
struct blocked_path {
  record_ptr peer;
  transport_protocol protocol;  ///< The protocol that is blocked.
  base::time_point seen;        ///< When we last observed the problem.
  /// True once the peer has responded over the other of UDP and TCP. Until then the path may not be
  /// blocked at all, and the peer may simply be dead.
  bool is_certain;
};

/// Why the last attempt to join through a seed, or one of its addresses, failed.
struct seed_report {
  std::string seed;
  std::string why;
};

}  // namespace lifering::swim
