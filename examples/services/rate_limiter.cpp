// A rate limiter without a database. Each tenant may make LIMIT requests in each WINDOW of seconds,
// through any member. Its count follows it through rollouts and scaling.
#include <chrono>
#include <cstdint>
#include <iostream>
#include <lifering/handoff_map.hpp>
#include <lifering/http.hpp>
#include <sstream>

#include "environment.hpp"
#include "local_server.hpp"

// The object moves to processes with other settings and clocks, so it holds a time of day, and not
// the number of a window.
struct usage {
  std::chrono::seconds since{};  // The start of its window, counted from 1970.
  unsigned requests = 0;
};

std::string save(const usage& used) {
  return "since " + std::to_string(used.since.count()) + ' ' + std::to_string(used.requests);
}

usage restore(std::string_view bytes) {
  std::istringstream text{std::string(bytes)};
  std::string word;
  std::int64_t since = 0;
  unsigned requests = 0;
  if (!(text >> word >> since >> requests)) throw std::invalid_argument("not a saved usage");
  return {std::chrono::seconds(since), requests};
}

int main() try {
  const unsigned limit = number_variable("LIMIT", 100);
  const std::chrono::seconds window(parse_number("WINDOW", variable("WINDOW", "60"), 1));
  lifering::cluster cluster(lifering::options_from_environment(default_addresses()));
  lifering::handoff_map<usage> tenants(cluster, {.name = "usage", .idle_time = window},
                                       {.save = save, .restore = restore});

  httplib::Server server;
  server.Post("/take", [&](const httplib::Request& request, httplib::Response& response) {
    const std::string tenant = request.get_header_value("X-Tenant");
    auto held = tenants.lock(tenant);
    if (held.error() == lifering::errc::not_owner) {  // The router then sends the request again.
      response.status = 421;
      return response.set_header("Lifering-Key", tenant);
    }
    if (!held) {
      response.status = tenant.empty() ? 400 : 503;
      return response.set_content(held.message() + '\n', "text/plain");
    }

    const auto now = std::chrono::system_clock::now().time_since_epoch();
    const std::chrono::seconds since = now / window * window;
    // A window that lies far ahead comes from a host with a wrong clock.
    if (!held->has_value() || (*held)->since < since || (*held)->since > now + window / 2.0)
      held->emplace(usage{since});
    usage& used = **held;
    const bool is_allowed = used.requests < limit;
    if (is_allowed) ++used.requests;
    response.status = is_allowed ? 200 : 429;
    // After a crash, the count can be too low for one window.
    const char* const doubt = held->intact_for() < window ? " at most" : "";
    response.set_content(
        std::to_string(limit - std::min(used.requests, limit)) + " left" + doubt + '\n',
        "text/plain");
  });
  const local_server local(server);

  const auto tenant = [](const auto& request) { return request.header("X-Tenant"); };
  const lifering::http_router router(
      cluster, {.server = local.address(), .workers = local.workers(), .key = tenant});
  return cluster.run();
} catch (const std::exception& error) {
  std::cerr << error.what() << '\n';
  return 2;
}
