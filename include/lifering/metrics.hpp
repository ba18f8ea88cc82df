// Observing a cluster: its counters and gauges, whether its peers agree on the ring, and why a
// process is not a member.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/config.hpp>
#include <lifering/endpoint.hpp>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace lifering {

/// One counter or gauge of cluster::stats(). Its texts have static storage.
///
/// The counter `dropped` has these reasons:
///   - foreign traffic: `not_ours`, `wrong_cluster`, `not_allowed`, `member_not_allowed` (a record
///     whose address is outside of `options::allow`);
///   - broken packets: `malformed`, `over_limit`, `too_large` (more than `limits.datagram`);
///   - other settings: `wrong_version`, `wrong_placement`, `not_encrypted`, `cannot_decrypt`;
///   - replayed or late: `repeated`, `unknown_sequence`, `not_for_us` (for an earlier instance);
///   - unknown senders: `unverified` (encrypted, before the handshake; a few at each start) and
///     `unanswered` (silent when probed for admission);
///   - invalid content: `from_self`, `bad_sender`, `bad_accuser`, `bad_record`, `beyond_window`,
///     `unexpected_frame`;
///   - limits: `accuser_limit`, `member_limit`, `stream_limit`, `query_limit`, `no_room`.
struct metric {
  std::string_view name;    ///< Such as "datagrams_sent". Times end with "_microseconds".
  std::string_view reason;  ///< The label that tells metrics of one name apart, or empty.
  std::string_view help;    ///< One message.
  bool counter = true;      ///< True if the value only grows, false for a gauge.
  std::uint64_t value = 0;
};

/// Metrics in Prometheus' text format 0.0.4, with the prefix `lifering_` and times in seconds.
/// `labels`, such as `cluster="shop",zone="a"`, go into every line and must be escaped already.
LIFERING_API std::string to_prometheus(std::span<const metric> metrics,
                                       std::string_view labels = {});

/// What the packets of one peer have shown. Each field is empty until it is known.
struct peer_status {
  std::string name;
  std::optional<std::chrono::milliseconds> heard_ago{};   ///< The age of its latest packet.
  std::optional<std::chrono::microseconds> round_trip{};  ///< Of a direct ping.
  std::optional<std::uint64_t> fingerprint{};             ///< Of its ring, in its latest packet.
  std::optional<bool> agrees{};  ///< Whether it has our ring. Empty again when our ring changes.
};

/// Whether peers place keys as we do. Every packet carries the fingerprint of its sender's ring.
struct ring_agreement {
  std::uint64_t fingerprint = 0;   ///< Of our own ring.
  std::vector<peer_status> peers;  ///< All present members but ourselves, sorted by name.

  /// The number of peers whose `agrees` is true, false and empty.
  std::size_t agreeing = 0;
  std::size_t differing = 0;
  std::size_t unheard = 0;

  /// How long all peers have agreed, to within a second. Empty unless all_agree().
  std::optional<std::chrono::milliseconds> agreed_for;

  /// False for a member that is alone: it can't know what the rest of the cluster holds.
  bool all_agree() const noexcept { return !peers.empty() && agreeing == peers.size(); }
};

/// What cluster::inspect() found at an address. Both errors are `busy` if 16 inspections were under
/// way, and `stopped` after a leave.
struct inspection {
  /// Empty if a datagram was answered; `unreachable` if the host reported a closed port; otherwise
  /// `timed_out`.
  std::error_code udp{};

  /// Empty if a stream was answered. Otherwise `unreachable`, `timed_out`, `wrong_version`,
  /// `wrong_cluster`, `wrong_key`, `not_a_member`, `busy` (closed without an answer),
  /// `invalid_address` (outside of `options::allow`), or an error of the system.
  std::error_code tcp{};
  std::string detail{};        ///< A clause with the values that differ, also of placements.
  bool tcp_connected = false;  ///< The host accepted the connection.
  bool udp_arrived = false;    ///< The process says that it got a datagram of ours.

  // What the process says about itself, if it has answered.
  std::string name{};
  std::uint64_t epoch = 0;
  endpoint advertised{};
  std::uint64_t members = 0;  ///< Present members in its view.
  bool same_placement = false;
  std::string join_problem{};  ///< The latest seed that it failed to join, and why. Only over TCP.
};

/// A sender that this member has turned away. Without a name it is only a source address, which
/// anybody can forge.
struct rejection {
  /// `wrong_version`, `wrong_cluster` or `wrong_key` for packets that we could not read;
  /// `wrong_placement`, `invalid_address`, `name_in_use` or `too_many_members` for a refused join.
  std::error_code reason;
  endpoint address;  ///< Advertised, or else the source. Port 0: only its host is known.
  std::chrono::steady_clock::time_point time;  ///< Of its latest attempt.
  std::string name{};                          ///< Empty for packets that we could not read.
};

}  // namespace lifering
