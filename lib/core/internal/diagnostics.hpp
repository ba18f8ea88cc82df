// Internal, and not installed. What a member knows about its own health, and about processes that
// are not members.
#pragma once

#include <chrono>
#include <cstdint>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/error.hpp>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

/// A protocol that is further behind its schedule than this counts as stuck.
inline constexpr std::chrono::seconds max_protocol_lag{3};

/// After a new ring is published, further membership changes are coalesced for this time, so that
/// they cause only one rebuild.
inline constexpr std::chrono::milliseconds default_coalescing_time{20};

/// Checks a seed's syntax. Returns nothing if it is valid.
[[nodiscard]] LIFERING_API std::optional<problem> validate_seed(std::string_view text);

/// A list of the names of members or components.
using member_names = std::vector<std::string>;

/// The addresses of each seed, as of its last successful lookup.
using seed_lookups = std::map<std::string, std::vector<endpoint>>;

/// A member's report on its own health. Every member sends this report in response to a query of
/// `topic`, regardless of what its application is doing.
struct member_condition {
  bool is_rebalancing = false;  ///< A component is still moving data, or can't serve requests.
  bool is_degraded = false;     ///< A component works only in a reduced way.
  bool is_out_of_descriptors = false;  ///< The member can't open a file descriptor.
  bool is_unhealthy = false;           ///< See monitor::set_health().
  /// One call of a listener or a callback has been running for longer than `max_call_time`.
  bool is_stalled = false;
  std::string component_reports{};  ///< The status texts of its components, as far as they fit.
  bool has_warning = false;         ///< A component has a warning, or a duplicate waits.
  /// If flap damping keeps the member drained, for how much longer. It is 0 if the time has
  /// elapsed, but no peer has responded to the member since.
  std::optional<std::chrono::seconds> flap_damping_left{};
  /// Its `options::quorum`, or 0 if it has none. Empty if its version doesn't report that.
  std::optional<unsigned> quorum{};
  bool is_below_quorum = false;      ///< It doesn't serve, because it lacks that quorum.
  bool accepts_unencrypted = false;  ///< It has an encryption key, but not the mode `require`.
  bool overrides_quorum = false;     ///< It was uncordoned, and has not met its quorum since.
  bool lacks_room = false;           ///< See component_report::lacks_room.
  /// `is_rebalancing` has lasted no longer than it does in a restart, and so is no fault.
  bool is_on_schedule = false;
  std::uint64_t unprotected_keys = 0;  ///< See component_report::unprotected_keys.
  /// How long ago a component may have lost state, if that was within `max_loss_age`.
  std::optional<std::chrono::seconds> loss_age{};

  static constexpr char topic[] = "lifering.condition";    ///< The topic of that query.
  static constexpr std::chrono::seconds max_call_time{3};  ///< See `is_stalled`.
  static constexpr std::chrono::hours max_loss_age{1};

  /// The bytes of the response; see lib/core/cluster/condition.proto.
  LIFERING_API std::string encode() const;
  /// Returns nothing for malformed bytes.
  LIFERING_API static std::optional<member_condition> decode(std::string_view bytes);

  friend bool operator==(const member_condition&, const member_condition&) = default;
};

/// How a wait for the peers' confirmations has ended. Unlike the value of a result, the fields are
/// also available after a timeout.
struct peer_confirmations {
  result<> outcome{};
  std::size_t confirmed = 0;           ///< How many peers confirmed the change.
  std::vector<std::string> lagging{};  ///< The peers that didn't confirm the new ring in time.
};

/// What member_diagnostics::inspect() found at an address. If the inspection could not start, `udp`
/// and `tcp` have the same error: `busy` if 16 inspections were in progress, or `stopped` if this
/// member has left.
struct inspection {
  /// Empty if the process responded to a datagram; `unreachable` if the host reported a closed
  /// port; otherwise `timed_out`.
  std::error_code udp{};

  /// Empty if the process responded over TCP. Otherwise `unreachable`, `timed_out`,
  /// `wrong_version`, `wrong_cluster`, `wrong_key`, `wrong_transport`, `not_a_member`, `busy`
  /// (closed without a response), `invalid_address` (outside of `options::allow`), or an error of
  /// the system.
  std::error_code tcp{};
  std::string detail{};        ///< If settings differ, names the values on both sides.
  bool tcp_connected = false;  ///< The host accepted the connection.
  bool udp_arrived = false;    ///< The process received this member's datagram.

  // What the process reports about itself, if it has responded.
  std::string name{};           ///< Its member's name.
  std::uint64_t epoch = 0;      ///< See member::epoch.
  endpoint advertised{};        ///< The address that it advertises to its peers.
  std::uint64_t members = 0;    ///< How many alive or suspected members it knows.
  bool same_placement = false;  ///< Whether its `options::placement` equals this member's.
  /// The last seed that it failed to join, and why. Only a response over TCP carries this text.
  std::string join_problem{};
};

/// A sender that this member has rejected, or a process that has rejected this member's encryption
/// key. If `name` is empty, only the source address of its packets is known, which anybody can
/// forge.
struct rejection {
  /// `wrong_version`, `wrong_cluster`, `wrong_key` or `wrong_transport` for unreadable packets;
  /// `wrong_placement`, `invalid_address`, `name_in_use` or `too_many_members` for a rejected join.
  std::error_code reason;
  endpoint address;  ///< Its advertised or source address. The port is 0 if it is unknown.
  std::chrono::steady_clock::time_point time;  ///< When it last tried.
  std::string name{};                          ///< Empty for unreadable packets.
  bool is_over_tcp = false;  ///< A connection has shown this, so the IP address is not forged.
};

}  // namespace lifering
