// A service with the router, the cache, ownership and a handoff map, which rolling_test.py builds
// against several versions of lifering. It may thus use only the interface of the oldest one.
//
//   GET /cached    the cached value of the key in X-Key. Each load appends a line to DATA/loads.
//   POST /count    increments the key's counter, which is in memory until its holder releases it.
//   POST /move     increments a counter in the handoff map, which release 0.1.0 lacks.
#include <cstdlib>
#include <fstream>
#include <iostream>
#include <lifering/cache.hpp>
#include <lifering/http.hpp>
#include <lifering/ownership.hpp>
#if __has_include(<lifering/handoff_map.hpp>)
#include <lifering/handoff_map.hpp>
#endif

#include "local_server.hpp"

namespace {

using namespace std::chrono_literals;
using counter = std::shared_ptr<std::atomic<long>>;

lifering::ownership_handlers counters_in(const std::string& directory) {
  return {.acquire =
              [directory](const lifering::tenure& held) {
                long stored = 0;
                std::ifstream(directory + '/' + held.key()) >> stored;
                held.state() = std::make_shared<std::atomic<long>>(stored);
              },
          .release =
              [directory](const lifering::tenure& held) {
                std::ofstream(directory + '/' + held.key()) << held.get<counter>()->load();
              }};
}

/// The key's holder can differ from its owner for a lease, after which this member is either.
void count(const lifering::cluster& cluster, lifering::ownership& keys, const std::string& key,
           httplib::Response& response) {
  for (; cluster.owns(key); std::this_thread::sleep_for(20ms)) {
    if (const auto entered = keys.enter(key, 100ms); entered && entered->guard)
      return response.set_content(std::to_string(++*entered->guard->get<counter>()), "text/plain");
  }
  response.status = 421;
  response.set_header("Lifering-Key", key);
}

}  // namespace

int main() try {
  const std::string data = std::getenv("DATA");
  lifering::cluster cluster(lifering::options_from_environment());
  lifering::ownership keys(cluster, lifering::file_lease_store(data + "/leases"),
                           counters_in(data));
  lifering::cache_node node(cluster, {.peer_timeout = 10s, .lease = 5s});
  lifering::cache values(node, "values", [&data](const std::string& key) {
    std::ofstream(data + "/loads", std::ios::app) << key + '\n';
    return "the value of " + key;
  });

  httplib::Server server;
  server.Get("/cached", [&](const httplib::Request& request, httplib::Response& response) {
    response.set_content(values.get(request.get_header_value("X-Key")).or_throw(), "text/plain");
  });
  server.Post("/count", [&](const httplib::Request& request, httplib::Response& response) {
    count(cluster, keys, request.get_header_value("X-Key"), response);
  });
#if __has_include(<lifering/handoff_map.hpp>)
  lifering::handoff_map<long> counters(
      cluster, {.name = "counters"},
      {.save = [](long value) { return std::to_string(value); },
       .restore = [](std::string_view bytes) { return std::stol(std::string(bytes)); }});
  server.Post("/move", [&](const httplib::Request& request, httplib::Response& response) {
    const std::string key = request.get_header_value("X-Key");
    auto held = counters.lock(key);
    if (held.error() == lifering::errc::not_owner) {
      response.status = 421;
      return response.set_header("Lifering-Key", key);
    }
    lifering::handoff_lock<long> counter = std::move(held).or_throw();
    response.set_content(std::to_string(++(counter.has_value() ? *counter : counter.emplace(0))),
                         "text/plain");
  });
#endif
  const local_server local(server, 32);
  const lifering::http_router router(
      cluster, {.server = local.address(),
                .workers = local.workers(),
                .key = [](const lifering::http_request& each) { return each.header("X-Key"); },
                .shutdown_delay = 0s});
  return cluster.run();
} catch (const std::exception& error) {
  std::cerr << error.what() << '\n';
  return 2;
}
