// The names and help texts of all metrics, and their text format for Prometheus.
#include <lifering/metrics.hpp>

#include "cluster/measurements.hpp"

namespace lifering {
namespace cluster_detail {
namespace {

/// Collects metrics in output order. Prometheus needs metrics of one name to be adjacent.
class metric_table {
 public:
  void count(std::string_view name, std::string_view help, std::uint64_t value) {
    rows_.push_back({name, {}, help, true, value});
  }
  void gauge(std::string_view name, std::string_view help, std::uint64_t value) {
    rows_.push_back({name, {}, help, false, value});
  }
  void gauge(std::string_view name, std::string_view reason, std::string_view help,
             std::uint64_t value) {
    rows_.push_back({name, reason, help, false, value});
  }
  void dropped(std::string_view reason, std::uint64_t value) {
    rows_.push_back({"dropped", reason, "Input that was dropped, by reason.", true, value});
  }

  std::vector<metric> result() { return std::move(rows_); }

 private:
  std::vector<metric> rows_;
};

void add_gauges(const measurements& n, metric_table& to) {
  to.gauge("members_alive", "Members that answer, ourselves included.", n.alive);
  to.gauge("members_suspect", "Members that are suspected.", n.suspect);
  to.gauge("members_failed", "Tombstones of failed members.", n.failed);
  to.gauge("members_left", "Tombstones of members that left.", n.left);
  to.gauge("view_digest", "Digest of the present members; equal views have equal digests.",
           n.view_digest);
  to.gauge("local_health", "Lifeguard's local health score; 0 is healthy.", n.local_health);
  for (const auto each :
       {connectivity::alone, connectivity::joined, connectivity::refused, connectivity::isolated})
    to.gauge("connectivity", to_string(each), "1 for our current connectivity.",
             n.connectivity == each);
  to.gauge("streams_open", "Streams open now.", n.transport_gauges.streams_open);
  to.gauge("stream_bytes_queued", "Bytes of streams that the system has not taken yet.",
           n.transport_gauges.stream_bytes_queued);
  to.gauge("datagram_bytes_queued", "Bytes of datagrams that the system has not taken yet.",
           n.transport_gauges.datagram_bytes_queued);
  to.gauge("lookups_waiting", "Names of seeds that are being looked up.",
           n.transport_gauges.lookups_waiting);
  to.gauge("events_queued", "Events that wait for the application.", n.events.queued);
  to.gauge("message_bytes_queued", "Bytes of messages that wait for the application.",
           n.events.message_bytes);
  to.gauge("unhealthy", "1 while the application is unhealthy.", n.unhealthy);
}

void add_ring(const ring_table& ring, const ring_agreement& agreement, metric_table& to) {
  to.gauge("ring_nodes", "Nodes in the ring.", ring.size());
  to.gauge("ring_points", "Points or segments of the ring.", ring.points());
  to.gauge("ring_bytes", "Memory of the ring that is published now.", ring.bytes());
  to.gauge("ring_version", "Rings published so far.", ring.version());
  to.gauge("ring_fingerprint", "Equal on two members exactly when they place all keys alike.",
           ring.fingerprint());
  to.gauge("peers_agreeing", "Peers that have our ring.", agreement.agreeing);
  to.gauge("peers_differing", "Peers that have another ring.", agreement.differing);
  to.gauge("peers_unheard", "Peers not heard since our ring changed.", agreement.unheard);
}

void add_protocol_gauges(const swim::gauges& n, metric_table& to) {
  const auto queued = [&](std::string_view about, std::uint64_t value) {
    to.gauge("queued_updates", about, "Updates in the gossip queue, by kind.", value);
  };
  queued("leave", n.queued_leaves);
  queued("failure", n.queued_failures);
  queued("suspicion", n.queued_suspicions);
  queued("refutation", n.queued_refutations);
  queued("join", n.queued_joins);
  queued("metadata", n.queued_metadata);
  to.gauge("queued_broadcasts", "Broadcasts in the gossip queue.", n.queued_broadcasts);
  to.gauge("suspicions", "Running suspicion timers.", n.suspicions);
  to.gauge("round_trip_microseconds", "Smoothed round trip of pings, over all peers.",
           n.round_trip);
  to.gauge("round_trip_deviation_microseconds", "Smoothed deviation of round trips.",
           n.round_trip_deviation);
  to.gauge("probe_timeout_microseconds", "Current timeout of a direct ping.", n.probe_timeout);
}

void add_transport(const net::counters& n, metric_table& to) {
  to.count("datagrams_sent", "Datagrams sent.", n.datagrams_sent);
  to.count("datagrams_received", "Datagrams received.", n.datagrams_received);
  to.count("bytes_sent", "Bytes sent in datagrams and streams.", n.bytes_sent);
  to.count("bytes_received", "Bytes received in datagrams and streams.", n.bytes_received);
  to.count("streams_opened", "Streams opened to peers.", n.streams_opened);
  to.count("streams_accepted", "Streams accepted from peers.", n.streams_accepted);
  to.count("streams_failed", "Streams that failed or timed out.", n.streams_failed);
  to.count("streams_refused", "Streams refused because too many were open.",
           n.streams_refused_limit);
  to.count("streams_refused_source", "Streams refused because too many came from one source.",
           n.streams_refused_source);
  to.count("challenges_sent", "Handshake challenges sent.", n.challenges_sent);
  to.count("replies_withheld", "Replies to non-members withheld against amplification or overload.",
           n.replies_withheld);
  to.count("accept_errors", "Accepts that lacked descriptors or memory.", n.accept_errors);
  to.count("send_errors", "Datagrams that the system refused to send.", n.send_errors);
  to.count("refused", "ICMP errors for a closed port.", n.refused);
  to.count("unreachable", "ICMP errors for an unreachable host.", n.unreachable);
}

void add_protocol(const swim::stats& n, metric_table& to) {
  to.count("probes", "Probes of members.", n.probes);
  to.count("probes_failed", "Probes without a direct or indirect ack.", n.probes_failed);
  to.count("indirect_probes", "Indirect probes requested.", n.indirect_probes);
  to.count("stream_probes", "Fallback probes over TCP.", n.stream_probes);
  to.count("stream_probes_saved", "Probes answered over TCP only.", n.stream_probes_saved);
  to.count("udp_blocked", "Times that a peer answered over TCP but not over UDP.", n.udp_blocked);
  to.count("tcp_blocked", "Times that a peer answered over UDP but not over TCP.", n.tcp_blocked);
  to.count("nacks_missed", "Indirect probes without an ack or nack.", n.nacks_missed);
  to.count("presumed_acks", "Undecryptable packets counted as acks.", n.presumed_acks);
  to.count("round_trips", "Round trips of pings that were measured.", n.round_trips);
  to.count("round_trip_sum_microseconds", "Sum of round trips.", n.round_trip_microseconds);
  to.count("late_wakes", "Timers that fired too late to blame a peer.", n.late_wakes);
  to.count("stalls", "Detected pauses of this process.", n.stalls);
  to.count("suspicions_raised", "Suspicions that we raised.", n.suspicions_raised);
  to.count("suspicions_heard", "Suspicions received by gossip.", n.suspicions_heard);
  to.count("suspicions_confirmed", "Suspicions that another member confirmed.",
           n.suspicions_confirmed);
  to.count("refutations", "Updates about us that we refuted.", n.refutations);
  to.count("failures_declared", "Members that we declared failed.", n.failures_declared);
  to.count("isolations", "Times that no peer answered any more.", n.isolations);
  to.count("hold_downs", "Times that we stayed out of the ring for flapping.", n.hold_downs);
  to.count("syncs_started", "Push-pull exchanges that we started.", n.syncs_started);
  to.count("syncs_served", "Push-pull exchanges that peers started.", n.syncs_served);
  to.count("digest_mismatches", "Contacts with a peer whose view differed.", n.digest_mismatches);
  to.count("compares_started", "Comparisons of views row by row.", n.compares_started);
  to.count("delta_rows_sent", "Rows of our view sent because a peer's differed.",
           n.delta_rows_sent);
  to.count("updates_sent", "Membership updates sent.", n.updates_sent);
  to.count("updates_received", "Membership updates received.", n.updates_received);
  to.count("updates_new", "Received updates that changed our view.", n.updates_new);
  to.count("tombstones_evicted", "Tombstones dropped at their limit.", n.tombstones_evicted);
  to.count("broadcasts_delivered", "Broadcasts of applications that arrived.",
           n.broadcasts_delivered);
  to.count("broadcasts_early", "Broadcasts from an instance not known yet.", n.broadcasts_early);
  to.count("broadcasts_missed", "Broadcasts that could not be recovered.", n.broadcasts_missed);
}

void add_dropped(const net::counters& transport, const swim::stats& protocol, metric_table& to) {
  to.dropped("not_ours", transport.dropped_not_ours);
  to.dropped("malformed", transport.dropped_malformed);
  to.dropped("over_limit", transport.dropped_over_limit);
  to.dropped("wrong_cluster", transport.dropped_wrong_cluster);
  to.dropped("wrong_version", transport.dropped_wrong_version);
  to.dropped("too_large", transport.dropped_too_large);
  to.dropped("no_room", transport.dropped_no_room);
  to.dropped("not_allowed", transport.dropped_not_allowed);
  to.dropped("member_not_allowed", protocol.dropped_not_allowed);
  to.dropped("not_encrypted", transport.dropped_not_encrypted);
  to.dropped("cannot_decrypt", transport.dropped_cannot_decrypt);
  to.dropped("repeated", transport.dropped_repeated);
  to.dropped("unverified", transport.dropped_unverified);
  to.dropped("wrong_placement", protocol.dropped_wrong_placement);
  to.dropped("from_self", protocol.dropped_from_self);
  to.dropped("bad_sender", protocol.dropped_bad_sender);
  to.dropped("not_for_us", protocol.dropped_not_for_us);
  to.dropped("unknown_sequence", protocol.dropped_unknown_sequence);
  to.dropped("bad_accuser", protocol.dropped_bad_accuser);
  to.dropped("accuser_limit", protocol.dropped_accuser_limit);
  to.dropped("bad_record", protocol.dropped_bad_record);
  to.dropped("beyond_window", protocol.dropped_beyond_window);
  to.dropped("member_limit", protocol.dropped_member_limit);
  to.dropped("unanswered", protocol.dropped_unanswered);
  to.dropped("stream_limit", protocol.dropped_stream_limit);
  to.dropped("query_limit", protocol.dropped_query_limit);
  to.dropped("unexpected_frame", protocol.dropped_unexpected_frame);
}

void add_facade(const measurements& n, metric_table& to) {
  to.count("events_delivered", "Events given to the application.", n.events.delivered);
  to.count("events_merged", "Events merged because listeners were slow.", n.events.merged);
  to.count("messages_delivered", "Messages given to the application.", n.events.messages_delivered);
  to.count("messages_dropped", "Messages dropped: full queue or no listener.",
           n.events.messages_dropped);
  to.count("messages_refused", "Reliable messages refused: full queue or no listener.",
           n.events.messages_refused);
  to.count("callbacks_thrown", "Exceptions thrown by callbacks.", n.events.thrown);
  to.count("evictions", "Times that peers had declared us failed.", n.evictions);
  to.count("publications", "Views published.", n.publications.publications);
  to.count("long_builds", "Rings built on the builder thread.", n.publications.long_builds);
  to.count("batches_gathered", "Changes whose publication had to wait.", n.publications.gathered);
}

}  // namespace

std::vector<metric> to_metrics(const measurements& from, const ring_table& ring,
                               const ring_agreement& agreement) {
  metric_table rows;
  add_gauges(from, rows);
  add_ring(ring, agreement, rows);
  add_protocol_gauges(from.protocol_gauges, rows);
  add_transport(from.transport, rows);
  add_protocol(from.protocol, rows);
  add_dropped(from.transport, from.protocol, rows);
  add_facade(from, rows);
  return rows.result();
}

}  // namespace cluster_detail

namespace {

/// Formats microseconds as decimal seconds, the unit that Prometheus expects.
std::string as_seconds(std::uint64_t microseconds) {
  constexpr std::uint64_t second = 1'000'000;
  std::string rest = std::to_string(second + microseconds % second);
  rest.front() = '.';
  return std::to_string(microseconds / second) + rest;
}

/// Escapes a label value (`in_quotes`) or a help text, in which quotes stay as they are.
std::string escaped(std::string_view text, bool in_quotes) {
  std::string result;
  for (const char c : text) {
    if (c == '\\' || (c == '"' && in_quotes)) result += '\\';
    if (c == '\n') {
      result += "\\n";
    } else {
      result += c;
    }
  }
  return result;
}

}  // namespace

std::string to_prometheus(std::span<const metric> metrics, std::string_view labels) {
  std::string text;
  std::string_view previous;
  for (const metric& row : metrics) {
    // By the convention of Prometheus, times are in seconds and the name of a counter ends in
    // _total.
    constexpr std::string_view time_suffix = "_microseconds";
    const bool is_time = row.name.ends_with(time_suffix);
    std::string name = "lifering_" + std::string(row.name);
    if (is_time) name.replace(name.size() - time_suffix.size(), time_suffix.size(), "_seconds");
    if (row.counter) name += "_total";
    if (row.name != previous) {
      text += "# HELP " + name + ' ' + escaped(row.help, false) + '\n';
      text += "# TYPE " + name + (row.counter ? " counter\n" : " gauge\n");
      previous = row.name;
    }
    std::string in_braces(labels);
    if (!row.reason.empty()) {
      if (!in_braces.empty()) in_braces += ',';
      in_braces += "reason=\"" + escaped(row.reason, true) + '"';
    }
    text += name;
    if (!in_braces.empty()) text += '{' + in_braces + '}';
    text += ' ' + (is_time ? as_seconds(row.value) : std::to_string(row.value)) + '\n';
  }
  return text;
}

}  // namespace lifering
