// The functions that handle the routes, and the helpers that they share. The table that maps a path
// to its function is in handler.cpp.
#pragma once

#include <chrono>
#include <lifering/cluster.hpp>
#include <lifering/cluster/routing.hpp>
#include <lifering/control.hpp>
#include <optional>
#include <set>
#include <stdexcept>
#include <string>

#include "base/system/fork.hpp"
#include "base/text.hpp"
#include "base/threads/mutex.hpp"
#include "control/event_history.hpp"
#include "control/health_monitor.hpp"
#include "control/json.hpp"
#include "control/peer_service.hpp"
#include "control/table_feed.hpp"
#include "internal/internal_services.hpp"

namespace lifering::control {

/// The state that the routes of one member share. Routes run concurrently.
struct context {
  explicit context(lifering::cluster& member) : cluster(member), events(member) {}

  /// Tells whether we are in a forked child, where our threads don't exist and can't be joined.
  const base::fork_detector forks;
  lifering::cluster& cluster;
  event_history events;
  /// Handles the control queries that other members send us.
  peer_service peers{cluster};
  /// Encodes the ring tables that clients download from /ring/table.
  table_feed tables{cluster};
  health_monitor health{cluster};  ///< Queries the members, and evaluates the cluster's health.

  base::mutex full_ring_mutex;
  /// The ring that would result if all members were serving. It is kept between requests, since
  /// changing a ring is much quicker than building one.
  std::optional<hash_ring> full_ring LIFERING_GUARDED_BY(full_ring_mutex);
};

/// A route throws this to end the request with an HTTP status and an error message.
struct http_error : std::runtime_error {
  http_error(int code, const std::string& explanation) : runtime_error(explanation), status(code) {}
  int status;
};

// These functions read parameters of the query. They throw http_error with status 400 if a required
// parameter is missing or a value is malformed.

const std::string& parameter(const request& req, std::string_view name);
/// The value of a parameter that may be left out, in which case it is empty.
std::string optional_parameter(const request& req, std::string_view name);
std::uint64_t number_parameter(const request& req, const std::string& name, std::uint64_t fallback,
                               std::uint64_t max);
/// Reads a boolean parameter: "?wait", "?wait=1" and "?wait=true" all mean true.
bool bool_parameter(const request& req, const std::string& name);
/// The greatest value that a request may give for the parameter `timeout_ms`.
inline constexpr std::uint64_t max_timeout_ms = 600'000;

/// The value of the parameter `timeout_ms`, or the cluster's default timeout if there is none.
std::chrono::milliseconds timeout_parameter(const request& req);
/// Throws if the request has a body, or a parameter that is not in `names`. Ignoring those would be
/// dangerous: /leave?name=other would make this member leave, not the other one.
void accept_only(const request& req, std::initializer_list<std::string_view> names);

/// The names of all services that present members offer. Each has a service ring.
std::set<std::string> offered_services(const cluster& local);

/// The value of the parameter `ring`, or "" for the cluster ring. Throws status 404 if no member
/// offers the service that the parameter names.
std::string ring_parameter(const context& shared, const request& req);

/// The address to which clients send their requests for the keys that `server` owns on `ring`.
/// Normally that is the address of the service that the ring is named after. Components such as the
/// cache have no address for clients, so for their rings `member::service` is returned.
std::string address_for_clients(const member& server, const std::string& ring);

/// Waits until all members have applied the named member's latest change to their rings. Fails with
/// keys_lost if they have, but that member has lost data in its drain, and else with timed_out.
result<> await_confirmation(cluster& local, const std::string& name,
                            std::chrono::milliseconds timeout);

/// The JSON fields that describe the cluster's health in the responses to /status and /overview.
json health_fields(const health_report& found);

/// Ends the warning in the response to an uncordon that overrides a member's quorum.
inline constexpr std::string_view serves_without_quorum =
    "now serves without the missing members; if it lists any as suspect, run lifering force-leave "
    "for each, or their keys have no owner";

/// Adds the field "warning" to the response to a drain if no other member can take over the keys,
/// on the cluster ring or on one of the drained member's service rings.
void warn_if_last_owner(const cluster& local, const member& drained, json& body);
/// Like warn_if_last_owner(), and also warns if other members need this one for their quorum.
void warn_of_outage(context& shared, const member& stopping, json& body);

// table_feed.cpp: GET /ring/table, from which clients download the owner of every segment.
response get_table(context& shared, const request& req);

// views.cpp
/// GET /: the HTML status page.
response get_page(context& shared, const request& req);
response get_members(context& shared, const request& req);
/// GET /ring: each member's share of the keys on a ring.
response get_ring(context& shared, const request& req);
/// GET /overview: the members, their shares and the cluster's health, for the status page.
response get_overview(context& shared, const request& req);
/// GET /owner: the members that own a given key.
response get_owner(context& shared, const request& req);
/// GET /events: the recent events of the cluster, as server-sent events.
response get_events(context& shared, const request& req);
response get_metrics(context& shared, const request& req);
/// GET /services: the metrics of this member's components, such as the cache, as JSON.
response get_services(context& shared, const request& req);
/// GET /ready: the readiness probe. Responds with 200 if this member is ready, and otherwise 503.
response get_ready(context& shared, const request& req);

// changes.cpp
/// POST /drain makes this member release its keys, and POST /uncordon makes it acquire them again.
response post_drain_or_uncordon(context& shared, const request& req);
response post_leave(context& shared, const request& req);
response post_join(context& shared, const request& req);
/// POST /force-leave: declares that a failed member won't return.
response post_force_leave(context& shared, const request& req);
/// POST /log: sets the log level.
response post_log(context& shared, const request& req);

// pins.cpp
/// GET /pins: lists the keys that are assigned to a member manually (pinned).
response get_pins(context& shared, const request& req);
/// GET /held: lists the keys that this member holds by a lease.
response get_held(context& shared, const request& req);
/// POST /pin: assigns a key to a member manually.
response post_pin(context& shared, const request& req);
/// POST /unpin: undoes the assignment of a key by POST /pin.
response post_unpin(context& shared, const request& req);
/// POST /dedicate: lets a member take only the keys that are pinned to it.
response post_dedicate(context& shared, const request& req);
/// POST /balancer/pause and /balancer/resume: pauses or resumes load balancing on all members.
response post_balancer_command(context& shared, const request& req);

// status.cpp, keys.cpp and why.cpp: routes that query other members.
/// GET /status: queries the health of all members, and reports the cluster's faults.
response get_status(context& shared, const request& req);
/// GET /confirmed: waits until all members have applied the named member's latest change.
response get_confirmed(context& shared, const request& req);
/// POST /phase: tells the named member to drain, or to serve again.
response post_phase(context& shared, const request& req);
/// GET /keys: lists the ids of every member's encryption keys.
response get_keys(context& shared, const request& req);
/// POST /keys/rotate: replaces the encryption key on all members.
response post_rotate(context& shared, const request& req);
/// GET /why: explains why a process is not a healthy member.
response get_why(context& shared, const request& req);

}  // namespace lifering::control
