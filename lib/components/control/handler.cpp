// The table of routes, their parameters, and the translation of errors into statuses.
#include <algorithm>
#include <utility>

#include "base/input.hpp"
#include "control/routes.hpp"

namespace lifering::control {
namespace {

struct route {
  std::string_view method;
  std::string_view path;
  response (*handle)(context&, const request&);
};

// clang-format off
constexpr route routes[] = {
    {"GET", "/", get_page},
    {"GET", "/members", get_members},
    {"GET", "/ring", get_ring},
    {"GET", "/ring/table", get_table},
    {"GET", "/overview", get_overview},
    {"GET", "/owner", get_owner},
    {"GET", "/events", get_events},
    {"GET", "/metrics", get_metrics},
    {"GET", "/services", get_services},
    {"GET", "/ready", get_ready},
    {"POST", "/drain", post_drain_or_uncordon},
    {"POST", "/uncordon", post_drain_or_uncordon},
    {"POST", "/leave", post_leave},
    {"POST", "/join", post_join},
    {"POST", "/force-leave", post_force_leave},
    {"POST", "/log", post_log},
    {"GET", "/status", get_status},
    {"GET", "/confirmed", get_confirmed},
    {"GET", "/why", get_why},
    {"GET", "/keys", get_keys},
    {"POST", "/keys/rotate", post_rotate},
    {"POST", "/phase", post_phase},
    {"GET", "/pins", get_pins},
    {"GET", "/held", get_held},
    {"POST", "/pin", post_pin},
    {"POST", "/unpin", post_unpin},
    {"POST", "/dedicate", post_dedicate},
    {"POST", "/balancer/pause", post_balancer_command},
    {"POST", "/balancer/resume", post_balancer_command},
};
// clang-format on

const route& find_route(const request& req) {
  const std::string method = req.method == "HEAD" ? "GET" : req.method;
  std::string route_list;
  for (const auto& each : routes) {
    if (each.path == req.path && each.method == method) return each;
    route_list +=
        (route_list.empty() ? "" : ", ") + std::string(each.method) + ' ' + std::string(each.path);
  }
  const auto* same_path = std::ranges::find(routes, req.path, &route::path);
  if (same_path == std::end(routes))
    throw http_error(
        404, "unknown path " + base::quoted(req.path) + "; available routes: " + route_list);
  throw http_error(405, "method " + base::quoted(method) + " is not allowed for " + req.path +
                            ": expected " + std::string(same_path->method));
}

/// The log line for a POST request: who sent it, and its path and parameters.
std::string describe_change(const request& req) {
  auto target = req.path;
  for (char separator = '?'; const auto& [name, value] : req.query)
    target += std::exchange(separator, '&') + name + (value.empty() ? "" : '=' + value);
  return "Control request from " + (req.caller.empty() ? "the application" : req.caller) +
         ": POST " + target;
}

/// The HTTP status for an error. With 503 a later attempt may succeed.
int status_of(const std::error_code& error) {
  using enum errc;
  if (error == unknown_member) return 404;
  for (const errc code : {invalid_seed, empty_key, invalid_claim})
    if (error == code) return 400;
  for (const errc code : {busy, no_seed_responded, timed_out, canceled, unreachable})
    if (error == code) return 503;
  return error.category() == error_category() ? 409 : 500;
}

response route_request(context& shared, const request& req) try {
  const route& found = find_route(req);
  // The request is logged before it runs, since it may end the process or turn the log off.
  // Runbook: Control request
  if (found.method == "POST") log_of(shared.cluster)(log_level::warning, describe_change(req));
  return found.handle(shared, req);
} catch (const http_error& error) {
  return error_response(error.status, error.what());
} catch (const std::system_error& error) {
  return error_response(status_of(error.code()), error.what());
} catch (const std::exception& error) {
  return error_response(500, error.what());
}

}  // namespace

handler::handler(cluster& member) : context_(std::make_unique<context>(member)) {}

handler::~handler() {
  if (context_->forks.is_forked_child()) base::leak_on_purpose(std::move(context_));
}

response handler::operator()(const request& req) const {
  return route_request(*context_, req);
}

const std::string& parameter(const request& req, std::string_view name) {
  const auto found = req.query.find(name);
  if (found != req.query.end()) return found->second;
  throw http_error(
      400, "missing required parameter: expected " + req.path + '?' + std::string(name) + "=...");
}

std::string optional_parameter(const request& req, std::string_view name) {
  return req.query.contains(name) ? parameter(req, name) : "";
}

std::uint64_t number_parameter(const request& req, const std::string& name, std::uint64_t fallback,
                               std::uint64_t max) {
  if (!req.query.contains(name)) return fallback;
  const auto& text = parameter(req, name);
  std::uint64_t value = 0;
  if (name.ends_with("_ms")) {
    const auto time = base::parse_duration(text, std::chrono::milliseconds(1));
    if (time && std::cmp_less_equal(time->count(), max))
      return static_cast<std::uint64_t>(time->count());
  }
  if (base::parse_number(base::trimmed(text), value) && value <= max) return value;
  throw http_error(400, "invalid value " + base::quoted(text) + " for " + name +
                            ": expected an integer from 0 to " + std::to_string(max));
}

bool bool_parameter(const request& req, const std::string& name) {
  if (!req.query.contains(name)) return false;
  const auto& text = parameter(req, name);
  if (const auto is_on = text.empty() ? true : base::parse_switch(text)) return *is_on;
  throw http_error(
      400, "invalid value " + base::quoted(text) + " for " + name + ": expected true or false");
}

std::chrono::milliseconds timeout_parameter(const request& req) {
  return std::chrono::milliseconds(
      number_parameter(req, "timeout_ms", default_timeout.count(), max_timeout_ms));
}

/// Throws status 400 if the request has a body, or a parameter that is not in `names`.
void accept_only(const request& req, std::initializer_list<std::string_view> names) {
  std::string hint;
  for (const auto name : names)
    hint.append(hint.empty() ? "; supported query parameters: " : ", ").append(name);
  if (!req.body.empty() && req.body != "{}")
    throw http_error(400, req.path + " does not accept a request body" + hint);
  for (const auto& [name, value] : req.query) {
    if (std::ranges::find(names, name) == names.end())
      throw http_error(400, "unknown parameter " + base::quoted(name) + " for " + req.path + hint);
  }
}

}  // namespace lifering::control
