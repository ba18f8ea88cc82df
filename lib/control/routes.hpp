// What routes are made of. handler.cpp has their table.
#pragma once

#include <chrono>
#include <initializer_list>
#include <lifering/cluster.hpp>
#include <lifering/control.hpp>
#include <mutex>
#include <stdexcept>
#include <string>

#include "control/history.hpp"
#include "control/json.hpp"
#include "control/peer_service.hpp"

namespace lifering::control {

/// The state that the routes of one member share. Routes run concurrently.
struct context {
  explicit context(lifering::cluster& member) : cluster(member), events(member) {}

  lifering::cluster& cluster;
  history events;
  peer_service peers{cluster};

  /// The latest answer of /ring, which may take a ring build, and what it was computed from.
  struct {
    std::mutex mutex;
    std::uint64_t fingerprint = 0;
    std::vector<ring_node> nodes;
    response answer;
  } ring_cache;
};

/// Ends a route with that status and message.
struct http_error : std::runtime_error {
  http_error(int code, const std::string& explanation) : runtime_error(explanation), status(code) {}
  int status;
};

// Reading the query. These throw http_error 400.

const std::string& parameter(const request& asked, const std::string& name);
std::uint64_t number_of(const request& asked, const std::string& name, std::uint64_t fallback,
                        std::uint64_t max);
/// `name`, `name=1` and `name=true` are true.
bool flag_of(const request& asked, const std::string& name);
/// `timeout_ms`, or the cluster's default.
std::chrono::milliseconds timeout_of(const request& asked);
/// Refuses other parameters and a body: /leave?name=other must not make this member leave.
void accept_only(const request& asked, std::initializer_list<std::string_view> names);

// views.cpp
response get_page(context& on, const request& asked);
response get_members(context& on, const request& asked);
response get_ring(context& on, const request& asked);
response get_owner(context& on, const request& asked);
response get_events(context& on, const request& asked);
response get_metrics(context& on, const request& asked);
response get_ready(context& on, const request& asked);

// changes.cpp
response post_drain(context& on, const request& asked);
response post_ready(context& on, const request& asked);
response post_leave(context& on, const request& asked);
response post_join(context& on, const request& asked);
response post_forget(context& on, const request& asked);
response post_log(context& on, const request& asked);

// status.cpp, keys.cpp and why.cpp: routes that ask other members.
response get_status(context& on, const request& asked);
response post_phase(context& on, const request& asked);
response get_keys(context& on, const request& asked);
response post_rotate(context& on, const request& asked);
response get_why(context& on, const request& asked);

}  // namespace lifering::control
