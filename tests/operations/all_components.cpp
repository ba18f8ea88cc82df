// Two members that use every component of lifering, and keep doing what makes each metric appear,
// until the process is killed. The timeouts are long, because the machine may be busy.
//
//   all_components CONTROL_ADDRESS_OF_A CONTROL_ADDRESS_OF_B READ_TOKEN
#include <chrono>
#include <iostream>
#include <lifering/balancer.hpp>
#include <lifering/cache.hpp>
#include <lifering/cluster.hpp>
#include <lifering/cluster/routing.hpp>
#include <lifering/handoff_map.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/testing.hpp>
#include <lifering/testing.hpp>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "internal/segments.hpp"

namespace {

using namespace std::chrono_literals;

struct instance {
  instance(const lifering::options& options, std::shared_ptr<lifering::lease_store> leases)
      : cluster(options),
        keys((cluster.serve(), cluster), std::move(leases), {}, {.lease = 15s}),
        balancer(cluster, {.interval = 200ms}),
        caches(cluster),
        users(caches, "users", [](const std::string& id) { return "the profile of " + id; }) {}

  lifering::cluster cluster;
  lifering::handoff_map<int> counts{
      cluster,
      {.name = "counts"},
      {.save = [](int) { return std::string(); }, .restore = [](std::string_view) { return 0; }}};
  lifering::ownership keys;
  lifering::balancer balancer;
  lifering::cache_node caches;
  lifering::cache users;
};

lifering::options options_of(const char* name, const char* control, const char* read_token) {
  lifering::options options{.name = name, .cluster = "shop"};
  options.bind = "127.0.0.1:0";
  options.control = control;
  options.control_read_token = read_token;
  options.protocol.tolerated_outage = 60s;
  return options;
}

void serve_for_a_while(instance& at) {
  for (int request = 0; request < 20; ++request) {
    const std::string key = "tenant-" + std::to_string(request % 5);
    at.balancer.count(key);
    static_cast<void>(at.users.get(key));
    std::this_thread::sleep_for(50ms);
  }
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 4) {
    std::cerr << "usage: all_components CONTROL_ADDRESS_OF_A CONTROL_ADDRESS_OF_B READ_TOKEN\n";
    return 2;
  }
  const auto leases = std::make_shared<lifering::testing::memory_lease_store>();
  instance a(options_of("a", argv[1], argv[3]), leases->connect());
  auto options = options_of("b", argv[2], argv[3]);
  options.seeds = {a.cluster.self().address.to_string()};
  instance b(options, leases->connect());

  while (!lifering::routing(a.cluster).pin("a large tenant", "a") ||
         !lifering::claim_segments(a.cluster, {1}, true))
    std::this_thread::sleep_for(100ms);

  // While b drains, its guards keep the move of their shards waiting.
  for (;;) {
    std::vector<decltype(b.keys.enter(""))> guards;
    for (int key = 0; key < 10; ++key)
      guards.push_back(b.keys.enter("tenant-" + std::to_string(key), 200ms));
    b.cluster.drain();
    serve_for_a_while(a);
    guards.clear();
    b.cluster.serve();
    serve_for_a_while(a);
  }
}
