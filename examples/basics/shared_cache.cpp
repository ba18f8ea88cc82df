// Three members share a cache. A request that is routed to the owner of its tenant finds the
// tenant's entry in that member's own memory.
#include <atomic>
#include <chrono>
#include <iostream>
#include <lifering/cache.hpp>
#include <lifering/cluster.hpp>
#include <string>
#include <thread>
#include <vector>

using namespace std::chrono_literals;

std::atomic<int> database_queries = 0;

std::string query_database(const std::string& tenant) {
  ++database_queries;
  return "the profile of " + tenant;
}

struct profile_service {
  lifering::cluster& cluster;
  lifering::cache_node caches{cluster};  // The memory and the port for all caches.
  lifering::cache profiles{caches, "profiles", query_database, {.expiry = 1h}};

  std::string serve(const std::string& tenant) {
    const auto profile = profiles.get(tenant);  // Calls query_database(tenant) on a miss.
    return profile ? *profile : "error: " + profile.message();
  }
};

int main() {
  lifering::cluster a({.name = "a", .cluster = "shop", .bind = "127.0.0.1:0"});
  a.start().or_throw();
  const std::vector<std::string> seeds{a.self().address.to_string()};
  lifering::cluster b({.name = "b", .cluster = "shop", .bind = "127.0.0.1:0", .seeds = seeds});
  lifering::cluster c({.name = "c", .cluster = "shop", .bind = "127.0.0.1:0", .seeds = seeds});
  profile_service services[]{{a}, {b}, {c}};
  for (profile_service& each : services)
    each.cluster.start().or_throw();

  // A real service need not wait. This program does, so that it counts in a stable cluster.
  for (profile_service& each : services) {
    while (each.caches.stats().nodes < 3)
      std::this_thread::sleep_for(10ms);
    each.cluster.await_agreement(1min).or_throw();
  }
  for (profile_service& each : services)
    each.caches.wait_balanced(1min).or_throw();

  for (profile_service& each : services) {
    if (!each.cluster.owns("acme")) continue;
    std::cout << each.serve("acme") << '\n';
    each.serve("acme");
    std::cout << "requests from the owner to its peers: " << each.caches.stats().forwarded << '\n';
  }
  for (profile_service& each : services)
    each.serve("acme");
  std::cout << "database queries by all three members: " << database_queries << '\n';
}
