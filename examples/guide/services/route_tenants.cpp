#include <chrono>
#include <iostream>
#include <lifering/balancer.hpp>
#include <lifering/cluster.hpp>
#include <lifering/testing.hpp>
#include <map>
#include <set>
#include <string>

using namespace std::chrono_literals;

// One instance of your service. Rounds normally take five seconds; these are shorter for the demo.
struct instance {
  explicit instance(const lifering::options& options)
      : cluster(options), balancer(cluster, {.max_width = 2, .interval = 100ms}) {
    cluster.start();
  }

  // The cost may be 1 for each request. Here it is the size of the response.
  void serve(const std::string& tenant) { balancer.count(tenant, 50'000); }

  lifering::cluster cluster;
  lifering::balancer balancer;
};

int main() {
  lifering::testing::network network;
  std::map<std::string, instance> instances;
  for (const char* name : {"a", "b", "c"})
    instances.try_emplace(name, network.options(name));

  // Any member can route, also one of weight 0 that serves nothing.
  const lifering::cluster& router = instances.at("a").cluster;
  if (!lifering::testing::eventually([&] { return router.ring().size() == 3; }, 2min)) return 1;

  // Sends ten requests of a tenant, and returns how many instances have served them.
  const auto send_requests = [&](const std::string& tenant) {
    std::set<std::string> used;
    const auto ring = router.ring();
    for (unsigned request = 0; request < 10; ++request) {
      const lifering::ring_node* target = ring.route(tenant, request);
      instances.at(target->name).serve(tenant);
      used.insert(target->name);
    }
    return used.size();
  };

  std::cout << "at first, acme is served by " << send_requests("acme") << " instance\n";
  if (!lifering::testing::eventually([&] { return send_requests("acme") == 2; }, 2min)) return 1;
  std::cout << "under load, acme is shared by 2 instances\n";
  std::cout << "a quiet tenant is served by " << send_requests("zenith") << " instance\n";
}
