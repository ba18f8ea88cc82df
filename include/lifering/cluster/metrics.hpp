// The values that <lifering/cluster/monitor.hpp> returns: counters and gauges, and whether peers
// agree on the ring.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/detail/config.hpp>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace lifering {

/// One counter or gauge, of monitor::stats() or of a library that is built on a cluster.
///
/// Packets that we don't accept are counted by the metric `dropped`, with the label `reason`:
///   - traffic that is not for this cluster: `not_ours` (not lifering's protocol), `wrong_cluster`,
///     `not_allowed` (the sender is outside of `options::allow`), `member_not_allowed` (gossip
///     about a member whose address is outside of it);
///   - broken packets: `malformed`, `over_limit` (a field is too long), `too_large` (longer than
///     `limits.datagram`);
///   - the sender has other settings: `wrong_version`, `wrong_placement`, `not_encrypted`,
///     `cannot_decrypt`;
///   - replayed or late packets: `repeated`, `unknown_sequence` (an answer that we no longer wait
///     for), `not_for_us` (for an earlier process at our address);
///   - unknown senders: `unverified` (an encrypted packet that came before the handshake with its
///     sender; a few at each start are normal), `unanswered` (a process that asked to join, and
///     then did not answer at the address that it gave);
///   - `unknown_icmp`: an ICMP error that quotes no recent datagram of ours, and may be forged;
///   - invalid content: `from_self`, `bad_sender`, `bad_accuser`, `bad_record`, `beyond_window`,
///     `unexpected_frame`;
///   - a table or queue was full: `accuser_limit`, `member_limit`, `stream_limit`, `query_limit`,
///     `no_room`.
struct metric {
  /// Prometheus' name without `lifering_` in front and without `_total` at the end, such as
  /// "cache_hits". The status page groups the metrics by the first word of their names.
  std::string name;
  std::string help;  ///< One sentence that says what the metric counts.
  /// Names and values that tell the metrics of one name apart, such as {"cache", "users"}. A value
  /// may have any bytes.
  std::vector<std::pair<std::string, std::string>> labels{};
  bool counter = true;  ///< True if the value only grows, false for a gauge.
  double value = 0;     ///< Times are in seconds. As in Prometheus, integers are exact up to 2^53.

  /// The value of the label with that name, or an empty text if there is none.
  LIFERING_API std::string_view label(std::string_view key) const noexcept LIFERING_LIFETIMEBOUND;
};

/// Formats metrics in Prometheus' text format 0.0.4. Metrics of one name must be adjacent.
/// `labels`, such as `cluster="shop",zone="a"`, are added to every line; escape them yourself.
LIFERING_API std::string to_prometheus(std::span<const metric> metrics,
                                       std::string_view labels = {});

/// What we know about one peer from its packets. Each optional field is empty until it is known.
struct peer_status {
  std::string name;                                       ///< The peer's name.
  std::optional<std::chrono::milliseconds> heard_ago{};   ///< Time since its latest packet.
  std::optional<std::chrono::microseconds> round_trip{};  ///< Measured by a direct ping.
  std::optional<std::uint64_t> fingerprint{};             ///< Of the ring that it last reported.
  /// Whether it has the same ring as we do. Empty from a change of our ring until its next packet.
  std::optional<bool> agrees{};
};

/// Whether our peers name the same owners as we do. We know that because every packet carries the
/// fingerprint of its sender's ring.
struct ring_agreement {
  std::uint64_t fingerprint = 0;   ///< Of our own ring.
  std::vector<peer_status> peers;  ///< All present members but ourselves, sorted by name.

  /// The number of peers whose `agrees` is true, false and empty.
  std::size_t agreeing = 0;
  std::size_t differing = 0;
  std::size_t unheard = 0;

  /// How long all peers have agreed, to within a second. Empty unless all_agree().
  std::optional<std::chrono::milliseconds> agreed_for;

  /// Whether there are peers and all of them agree. A member that is alone gets false, because it
  /// can't know whether there is a cluster that it has missed.
  bool all_agree() const noexcept { return !peers.empty() && agreeing == peers.size(); }
};

LIFERING_API std::string to_string(const metric& row);
LIFERING_API std::string to_string(const peer_status& peer);
LIFERING_API std::string to_string(const ring_agreement& agreement);

}  // namespace lifering
