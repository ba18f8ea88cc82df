// The queries that members send each other to handle /status, /keys, /why and /phase.
#pragma once

#include <atomic>
#include <chrono>
#include <lifering/cluster.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <mutex>
#include <optional>
#include <string>

#include "control/health_response.hpp"
#include "internal/host.hpp"
#include "internal/member_diagnostics.hpp"
#include "internal/operator_commands.hpp"

namespace lifering::control {

/// The topics of the queries between members. All but `balancer` are documented at the function of
/// peer_service that handles them, such as handle_view_query() for `view`.
namespace topic {
inline constexpr char view[] = "lifering.view";
inline constexpr char confirmed[] = "lifering.confirmed";
inline constexpr char phase[] = "lifering.phase";
inline constexpr char keys[] = "lifering.keys";
inline constexpr char reach[] = "lifering.reach";
inline constexpr char rejections[] = "lifering.rejections";
/// Handled by lifering::balancer, and not by peer_service.
inline constexpr char balancer[] = "lifering.balancer.operator";
}  // namespace topic

/// Handles the queries of other members for as long as it exists, concurrently, and
/// on threads that the application can't block. Each handle_ function is defined in the source file
/// of the route that sends the query.
class peer_service final : component {
 public:
  explicit peer_service(cluster& member);

 private:
  /// Whether such a query alters this member's state, and so must not be accepted from a datagram
  /// that could be forged.
  bool changes_member(std::string_view query_topic, std::string_view payload) const override;
  /// Reports this member's health, and a checksum of its member list.
  void handle_view_query(const incoming_query& query);
  /// Responds once all peers have applied this member's latest change, or the time is up.
  void handle_confirmed_query(const incoming_query& query);
  /// Drains this member, or lets it serve again, as the query demands.
  void handle_phase_query(const incoming_query& query);
  /// Carries out a step of a key rotation, if the query contains one, and lists the ids of our
  /// encryption keys.
  void handle_keys_query(const incoming_query& query);
  /// Reports whether we reach the named member over UDP and over TCP.
  void handle_reach_query(const incoming_query& query);
  /// Lists the senders whose packets or joins we have rejected recently.
  void handle_rejections_query(const incoming_query& query);
  /// Tests UDP and TCP to the named member. Returns nothing if it is unknown or can't be tested
  /// now.
  std::optional<reachability> try_to_reach(const std::string& name) const;
  /// Logs which member has requested the change in `description`.
  void log_change(const incoming_query& query, const std::string& description) const;

  cluster& cluster_;
  /// Held during a step of a key rotation. It guards `new_key_id_`.
  std::timed_mutex rotation_mutex_;
  /// The id of the encryption key that the most recent rotation has installed on this member.
  std::string new_key_id_;
  /// Until this time, routine health queries skip the test of UDP and TCP to our successor in the
  /// sorted member list, because that test has succeeded recently.
  std::atomic<std::chrono::steady_clock::time_point> skip_path_test_until_{};
  host host_{cluster_, *this};
};

/// How long it takes to send a query once to each of that many members, since queries are
/// rate-limited.
std::chrono::milliseconds time_to_query_all(const cluster& local, std::size_t members);

/// How long to wait for the responses to a query to that many members, or to all: long enough to
/// resend it about twenty times to one that does not respond. That is 2 s with the default options.
std::chrono::milliseconds query_timeout(const cluster& local, std::size_t members);
std::chrono::milliseconds query_timeout(const cluster& local);

/// The addresses of `options::seeds`, without the names that have not been resolved yet. Seeds that
/// were only passed to a join are not evidence of an absent member: they may be mistyped, and only
/// a restart removes them.
seed_lookups configured_seeds(const cluster& local);

/// Whether this is the address of a single process, to which we can send a test packet.
bool is_inspectable(const endpoint& address);

/// The member whose name comes next after `name`, wrapping around to the first member. The list
/// must not be empty.
const member& member_after(const member_list& members, const std::string& name);

}  // namespace lifering::control
