// Collects the metrics of all layers, and formats them for Prometheus.
#include <algorithm>
#include <array>
#include <charconv>
#include <lifering/cluster/metrics.hpp>
#include <utility>

#include "base/counter.hpp"
#include "base/percent_encoding.hpp"
#include "cluster/monitor/measurements.hpp"
#include "cluster/validation.hpp"
#include "wire/envelope.hpp"

namespace lifering {
namespace cluster_detail {
namespace {

/// Collects metrics in output order. Prometheus needs metrics of one name to be adjacent.
class metric_table {
 public:
  void count(std::string_view name, std::string_view help, std::uint64_t value) {
    add(name, {}, help, true, value);
  }
  void gauge(std::string_view name, std::string_view help, std::uint64_t value) {
    add(name, {}, help, false, value);
  }
  void gauge(std::string_view name, std::string_view reason, std::string_view help,
             std::uint64_t value) {
    add(name, reason, help, false, value);
  }
  void count(const base::counter& from) {
    add(from.name, from.reason, from.help, true, from.value);
  }
  /// A gauge that is always 1, and whose labels carry the information.
  void info(std::string_view name, std::string_view help, decltype(metric::labels) labels) {
    rows_.push_back({std::string(name), std::string(help), std::move(labels), false, 1});
  }

  std::vector<metric> result() { return std::move(rows_); }

 private:
  /// The layers count times in whole microseconds, and a metric has them in seconds.
  void add(std::string_view name, std::string_view reason, std::string_view help, bool counter,
           std::uint64_t value) {
    constexpr std::string_view time_suffix = "_microseconds";
    metric row{std::string(name), std::string(help), {}, counter, static_cast<double>(value)};
    if (!reason.empty()) row.labels.emplace_back("reason", reason);
    if (name.ends_with(time_suffix)) {
      row.name.replace(name.size() - time_suffix.size(), time_suffix.size(), "_seconds");
      row.value /= 1e6;
    }
    rows_.push_back(std::move(row));
  }

  std::vector<metric> rows_;
};

void add_gauges(const measurements& n, metric_table& to) {
  to.gauge("members_alive", "Members that answer, ourselves included.", n.alive);
  to.gauge("members_suspect", "Members that are suspected.", n.suspect);
  to.gauge("members_failed", "Tombstones of failed members.", n.failed);
  to.gauge("members_unreplaced",
           "Failed members that had keys, and that no new member has replaced.", n.unreplaced);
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
  to.gauge("exchanges_awaited",
           "Seeds and peers that have accepted our connection but not yet sent their view.",
           n.exchanges_awaited);
  to.gauge("round_trip_microseconds", "Smoothed round trip of pings, over all peers.",
           n.round_trip);
  to.gauge("round_trip_deviation_microseconds", "Smoothed deviation of round trips.",
           n.round_trip_deviation);
  to.gauge("probe_timeout_microseconds", "Current timeout of a direct ping.", n.probe_timeout);
}

/// Adds the counters of the network layer and of the protocol.
void add_counters(const measurements& n, metric_table& to) {
  // The rows of the metric `dropped` come from both layers and must be adjacent, so they come last.
  for (const bool with_reason : {false, true}) {
    const auto add = [&](const base::counter& each) {
      if ((*each.reason != '\0') == with_reason) to.count(each);
    };
    std::ranges::for_each(base::counters_in(n.transport), add);
    std::ranges::for_each(base::counters_in(n.protocol), add);
  }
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
  to.count("log_lines_dropped", "Log lines dropped because the log was too slow.",
           n.log_lines_dropped);
  to.count("evictions", "Times that peers had declared us failed.", n.times_declared_failed);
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
  add_counters(from, rows);
  add_facade(from, rows);
  rows.info("build_info", "The versions of lifering and of its gossip protocol on this member.",
            {{"version", library_version()}, {"protocol", std::to_string(wire::protocol_version)}});
  return rows.result();
}

}  // namespace cluster_detail

namespace {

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

std::string heading(const std::string& name, std::string_view help, bool counter) {
  return "# HELP " + name + ' ' + escaped(help, false) + "\n# TYPE " + name +
         (counter ? " counter\n" : " gauge\n");
}

/// Prometheus refuses a whole page for one label that is not UTF-8. A label may be a client's key,
/// so all bytes that are not ASCII are written as %XX, and so are control characters other than
/// the line feed, for which the format has an escape.
std::string ascii_only(std::string_view text) {
  return base::percent_encoded(
      text, [](char c) { return c == '\n' || (c >= ' ' && c <= '~' && c != '%'); });
}

std::string labels_and_value(const metric& row, std::string_view common_labels = {}) {
  std::string labels(common_labels);
  for (const auto& [name, value] : row.labels)
    labels += (labels.empty() ? "" : ",") + name + "=\"" + escaped(ascii_only(value), true) + '"';
  // Without an exponent, so that a count of a million still reads as an integer.
  std::array<char, 400> number{};
  char* const end = std::to_chars(number.data(), number.data() + number.size(), row.value,
                                  std::chars_format::fixed)
                        .ptr;
  return (labels.empty() ? " " : '{' + labels + "} ") + std::string(number.data(), end);
}

}  // namespace

std::string_view metric::label(std::string_view key) const noexcept {
  for (const auto& each : labels)
    if (each.first == key) return each.second;
  return {};
}

std::string to_prometheus(std::span<const metric> metrics, std::string_view labels) {
  std::string text;
  std::string_view previous;
  for (const metric& row : metrics) {
    const std::string name = "lifering_" + row.name + (row.counter ? "_total" : "");
    if (std::exchange(previous, row.name) != row.name) text += heading(name, row.help, row.counter);
    text += name + labels_and_value(row, labels) + '\n';
  }
  return text;
}

std::string to_string(const metric& row) {
  return row.name + labels_and_value(row);
}

}  // namespace lifering
