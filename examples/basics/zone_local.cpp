// Six members in two zones keep their requests and their cache traffic within each zone.
#include <atomic>
#include <chrono>
#include <deque>
#include <iostream>
#include <lifering/cache.hpp>
#include <lifering/cluster.hpp>
#include <lifering/testing.hpp>
#include <string>

using namespace std::chrono_literals;

std::atomic<int> database_queries = 0;
std::atomic<int> price_in_database = 10;

std::string query_database(const std::string& /*product*/) {
  ++database_queries;
  return std::to_string(price_in_database);
}

lifering::options in_zone(lifering::options options, const std::string& zone) {
  options.protocol.tolerated_outage = 1min;  // A pause must not change this program's counts.
  options.service = options.name + ":8080";
  options.zone = zone;
  options.services["http-" + zone] = options.service;  // Joins the zone's service ring.
  return options;
}

lifering::member_view owner_in(const std::string& zone, lifering::cluster& cluster,
                               const std::string& key) {
  if (auto owner = cluster.owner("http-" + zone, key)) return owner;
  return cluster.owner(key);  // No member of the zone is serving.
}

lifering::cache_node_options cache_of(const std::string& zone) {
  lifering::cache_node_options options{.request_timeout = 1min, .peer_timeout = 1min, .lease = 15s};
  options.name = "cache-" + zone;  // Only nodes with the same name share their entries.
  return options;
}

struct service {
  service(lifering::testing::network& network, const std::string& name, const std::string& zone)
      : cluster(in_zone(network.options(name), zone)), caches(cluster, cache_of(zone)) {}

  lifering::cluster cluster;
  lifering::cache_node caches;
  lifering::cache prices{caches, "prices", query_database, {.expiry = 1h}};
};

int main() {
  lifering::testing::network network;
  std::deque<service> all;
  for (const std::string zone : {"east", "west"}) {
    for (const char* number : {"-1", "-2", "-3"})
      all.emplace_back(network, zone + number, zone).cluster.start().or_throw();
  }
  // A real service need not wait. This program does, so that it counts in a stable cluster.
  for (service& each : all) {
    const auto knows_all = [&] {
      return each.cluster.ring().size() == all.size() && each.caches.stats().nodes >= 3;
    };
    if (!lifering::testing::eventually(knows_all, 1min)) return 1;
    each.cluster.await_agreement(1min).or_throw();
  }
  for (service& each : all) {
    each.caches.wait_balanced(1min).or_throw();
    const auto knows_owner = [&] { return each.prices.owner("anvil").has_value(); };
    if (!lifering::testing::eventually(knows_owner, 1min)) return 1;
  }

  service& east = all.front();
  service& west = all.back();
  for (service* each : {&east, &west}) {
    const std::string zone = each->cluster.self().zone;
    std::cout << zone << " routes anvil to " << owner_in(zone, each->cluster, "anvil")->name
              << ", and caches it on " << each->prices.owner("anvil").value() << '\n';
  }
  std::cout << "north has no members, and routes anvil to "
            << owner_in("north", east.cluster, "anvil")->name << '\n';

  for (service& each : all)
    each.prices.get("anvil").or_throw();
  std::cout << "database queries by all six members: " << database_queries << '\n';

  price_in_database = 12;
  east.prices.remove("anvil").or_throw();
  std::cout << "after remove() in east, east reads " << east.prices.get("anvil").or_throw()
            << " and west reads " << west.prices.get("anvil").or_throw() << '\n';
}
