// The values that <lifering/cluster/monitor.hpp> returns.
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

/// One counter or gauge of monitor::stats(). The metric `dropped` has these values of `reason`:
///   - foreign traffic: `not_ours` (another protocol), `wrong_cluster`, and for addresses outside
///     `options::allow`, `not_allowed` and `member_not_allowed`;
///   - broken packets: `malformed`, `over_limit` (a field is too long), `too_large` (beyond
///     `limits.datagram`);
///   - other settings: `wrong_version`, `wrong_placement`, `wrong_transport`, `not_encrypted`,
///     `cannot_decrypt`;
///   - replayed or late packets: `repeated`, `unknown_sequence`, `not_for_us` (for an earlier
///     process at this address);
///   - unknown senders: `unverified` (before the handshake; a few at each start are normal),
///     `unanswered` (a joining process did not respond at its advertised address), `unknown_icmp`;
///   - invalid content: `from_self`, `bad_sender`, `bad_accuser`, `bad_record`, `beyond_window`,
///     `unexpected_frame`;
///   - full tables or queues: `member_limit`, `stream_limit`, `query_limit`, `no_room`.
struct metric {
  /// Prometheus' name without the prefix `lifering_` and the suffix `_total`, such as "cache_hits".
  std::string name;
  std::string help;  ///< One sentence that says what the metric counts.
  /// The labels' names and values, such as {"cache", "users"}.
  std::vector<std::pair<std::string, std::string>> labels{};
  bool counter = true;  ///< True if the value only grows, false for a gauge.
  double value = 0;     ///< The value. Times are in seconds.

  /// The value of the label with that name, or an empty text if there is none.
  LIFERING_API std::string_view label(std::string_view key) const noexcept LIFERING_LIFETIMEBOUND;
};

/// Formats metrics in Prometheus' text format 0.0.4. Metrics of one name must be adjacent.
/// `labels`, such as `cluster="shop",zone="a"`, are added to every line; escape them yourself.
LIFERING_API std::string to_prometheus(std::span<const metric> metrics,
                                       std::string_view labels = {});

/// The observed status of one peer. Optional fields are empty until they are known.
struct peer_status {
  std::string name;                                       ///< The peer's name.
  std::optional<std::chrono::milliseconds> heard_ago{};   ///< Time since its latest packet.
  std::optional<std::chrono::microseconds> round_trip{};  ///< Measured by a direct ping.
  std::optional<std::uint64_t> fingerprint{};             ///< Its last reported ring checksum.
  /// Whether the peer has this member's ring. After this member's ring has changed, it is empty
  /// until the peer's next packet arrives.
  std::optional<bool> agrees{};
};

/// Whether the peers have the same ring as this member. Every packet carries its sender's ring
/// checksum.
struct ring_agreement {
  std::uint64_t fingerprint = 0;   ///< This member's ring checksum.
  std::vector<peer_status> peers;  ///< All alive or suspected peers, sorted by name.

  /// The numbers of peers whose ring matches the local ring, is different, or is not known yet.
  std::size_t agreeing = 0;
  std::size_t differing = 0;
  std::size_t unheard = 0;  ///< Peers that haven't reported since the local ring changed.

  /// How long all peers have agreed, to within a second. Empty unless all_agree().
  std::optional<std::chrono::milliseconds> agreed_for;

  /// Whether there are peers and all of them agree.
  bool all_agree() const noexcept { return !peers.empty() && agreeing == peers.size(); }
};

LIFERING_API std::string to_string(const metric& sample);
LIFERING_API std::string to_string(const peer_status& peer);
LIFERING_API std::string to_string(const ring_agreement& agreement);

}  // namespace lifering
