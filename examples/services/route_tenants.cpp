#include <iostream>
#include <lifering/balancer.hpp>
#include <random>
#include <string>

#include "http_server.hpp"
#include "service.hpp"

// The HTTP address of the instance that should get this request. Empty if there is none.
std::string target_of(const lifering::cluster& cluster, const std::string& tenant) {
  thread_local std::minstd_rand random(std::random_device{}());
  const auto ring = cluster.ring();
  const auto members = cluster.members();
  const lifering::ring_node* node = ring.route(tenant, random());
  const lifering::member* target = node ? members.find(node->name) : nullptr;
  return target ? target->service : "";
}

int main() try {
  const stop_signals signals;
  lifering::cluster cluster(options_from_environment());
  cluster.start();

  lifering::balancer balancer(
      cluster, {.max_width = 2, .least_load = 1.0 * number_variable("LEAST_LOAD", 50)});

  const std::string here = cluster.self().service;
  http_server http;
  http.Get(R"(/tenants/(\w{1,64}))", [&](const auto& in, auto& out) {
    const std::string tenant = in.matches.str(1);
    const std::string target = in.has_param("redirected") ? here : target_of(cluster, tenant);
    if (target.empty()) return reply(out, "no instance takes tenants at the moment", 503);
    if (target != here)
      return out.set_redirect("http://" + target + in.path + "?redirected=1", 307);
    balancer.count(tenant);  // The cost is 1, unless you give another.
    reply(out, tenant + " is served by " + cluster.name());
  });
  http.start(here);

  join_seeds(cluster);
  cluster.serve();
  wait_for_stop(signals, cluster);
  return exit_code_of(cluster.leave());
} catch (const std::exception& error) {
  std::cerr << "route_tenants: " << error.what() << '\n';
  return 2;
}
