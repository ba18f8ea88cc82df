// A rate limiter without a database. Each tenant may make LIMIT requests in each WINDOW of seconds,
// through any member. Its count follows it through rollouts, scaling and, unless BACKUPS is 0,
// crashes.
#include <chrono>
#include <cstdint>
#include <lifering/handoff_map.hpp>
#include <lifering/http.hpp>
#include <print>
#include <sstream>

#include "environment.hpp"

// The object moves to processes with other settings and clocks, where a window's number means
// nothing without its length.
struct usage {
  std::int64_t window = 0;  // Its number, counted from 1970.
  unsigned requests = 0;
  std::int64_t length = 0;  // In seconds.
};

std::string save(const usage& used) {
  return std::format("{} {} {}", used.window, used.requests, used.length);
}

int main() try {
  const unsigned limit = number_variable("LIMIT", 100);
  const std::chrono::seconds window(parse_number("WINDOW", variable("WINDOW", "60"), 1));
  const auto restore = [window](std::string_view bytes) {
    usage used{.length = window.count()};
    std::istringstream text{std::string(bytes)};
    if (!(text >> used.window >> used.requests)) throw std::invalid_argument("not a saved usage");
    text >> used.length;  // A field that has been added is optional.
    return used;
  };
  lifering::cluster cluster(lifering::options_from_environment(default_addresses()));
  lifering::handoff_map<usage> tenants(
      cluster, {.name = "usage", .idle_time = window, .backups = number_variable("BACKUPS", 1)},
      {.save = save, .restore = restore});

  const auto take =
      lifering::http_dispatch(tenants, [&](const lifering::http_request&, auto& held) {
        const auto now = std::chrono::system_clock::now().time_since_epoch();
        usage& used = held.get_or_emplace();
        const std::chrono::seconds since(used.window * used.length);
        // A window that lies far ahead comes from a host with a wrong clock.
        if (since < now / window * window || since > now + window / 2.0)
          used = {.window = now / window, .length = window.count()};
        const bool is_allowed = used.requests < limit;
        if (is_allowed) ++used.requests;
        // After a crash, the count can be too low for one window.
        const char* const left = held.intact_for() < window ? " left at most\n" : " left\n";
        return lifering::http_response{
            .status = is_allowed ? 200 : 429,
            .body = std::to_string(limit - std::min(used.requests, limit)) + left};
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
