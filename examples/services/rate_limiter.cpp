// A rate limiter without a database. Each tenant may make LIMIT requests in each WINDOW of seconds,
// through any member. Its count follows it through rollouts, scaling and, unless BACKUPS is 0,
// crashes.
#include <chrono>
#include <lifering/handoff_map.hpp>
#include <lifering/http.hpp>
#include <print>
#include <sstream>

#include "environment.hpp"

// The object moves to processes with other settings and clocks, so it holds a time of day, and not
// the number of a window.
struct usage {
  std::chrono::seconds since{};  // The start of its window, counted from 1970.
  unsigned requests = 0;
};

std::string save(const usage& used) {
  return std::format("since {} {}", used.since.count(), used.requests);
}

usage restore(std::string_view bytes) {
  std::istringstream text{std::string(bytes)};
  std::string word;
  std::chrono::seconds::rep since = 0;
  unsigned requests = 0;
  if (!(text >> word >> since >> requests)) throw std::invalid_argument("not a saved usage");
  return {std::chrono::seconds(since), requests};
}

int main() try {
  const unsigned limit = number_variable("LIMIT", 100);
  const std::chrono::seconds window(parse_number("WINDOW", variable("WINDOW", "60"), 1));
  lifering::cluster cluster(lifering::options_from_environment(default_addresses()));
  lifering::handoff_map<usage> tenants(
      cluster, {.name = "usage", .idle_time = window, .backups = number_variable("BACKUPS", 1)},
      {.save = save, .restore = restore});

  const auto take =
      lifering::http_dispatch(tenants, [&](const lifering::http_request&, auto& held) {
        const auto now = std::chrono::system_clock::now().time_since_epoch();
        const std::chrono::seconds since = now / window * window;
        usage& used = held.get_or_emplace();
        // A window that lies far ahead comes from a host with a wrong clock.
        if (used.since < since || used.since > now + window / 2.0) used = {since};
        const bool is_allowed = used.requests < limit;
        if (is_allowed) ++used.requests;
        // After a crash, the count can be too low for one window.
        const char* const doubt = held.intact_for() < window ? " at most" : "";
        return lifering::http_response{
            .status = is_allowed ? 200 : 429,
            .body = std::format("{} left{}\n", limit - std::min(used.requests, limit), doubt)};
      });
  const lifering::http_router router(
      cluster, {.key = [](const auto& request) { return request.header("X-Tenant"); },
                .handler =
                    [&](const lifering::http_call& call) {
                      const bool is_take =
                          call.request().method == "POST" && call.request().path() == "/take";
                      is_take ? take(call) : call.respond({.status = 404});
                    }});
  return cluster.run();
} catch (const std::exception& error) {
  std::println(stderr, "{}", error.what());
  return 2;
}
