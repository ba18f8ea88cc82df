// A service with the router, the cache and ownership, which rolling_test.py builds against two
// versions of lifering. It may thus use only the interface of the older one.
//
//   GET /cached    the cached value of the key in X-Key. Each load appends a line to DATA/loads.
//   POST /count    increments the key's counter, which is in memory until its holder releases it.
#include <cstdlib>
#include <fstream>
#include <iostream>
#include <lifering/cache.hpp>
#include <lifering/http.hpp>
#include <lifering/ownership.hpp>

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
