// Redirects each request to a member that serves its tenant. A balancer moves hot tenants.
// guide/balancer.md explains it.
#include <csignal>
#include <iostream>
#include <lifering/balancer.hpp>
#include <random>
#include <string>

#include "environment.hpp"
#include "http_server.hpp"

// The HTTP address of the member that should get this request. Empty if there is none.
std::string target_of(const lifering::cluster& cluster, const std::string& tenant) {
  thread_local std::minstd_rand random(std::random_device{}());
  const auto ring = cluster.ring();
  const auto members = cluster.members();
  const lifering::ring_node* node = ring.route(tenant, random());
  const lifering::member* target = node ? members.find(node->name) : nullptr;
  return target ? target->service : "";
}

int main() try {
  static lifering::cluster cluster(lifering::options_from_environment(default_addresses()));
  for (const int signal_number : {SIGTERM, SIGINT})
    std::signal(signal_number, [](int) { cluster.begin_leave(); });
  cluster.start();

  const double min_load = number_variable("MIN_LOAD", 50);
  lifering::balancer balancer(cluster, {.max_width = 2, .min_load = min_load});

  const std::string here = cluster.self().service;
  const auto serve_tenant = [&](web::request& request) -> web::awaitable<web::response> {
    const std::string& tenant = request.values[0];
    const bool was_redirected = request.target().ends_with("?redirected=1");
    const std::string target = was_redirected ? here : target_of(cluster, tenant);
    if (target.empty()) throw std::runtime_error("no member is available to serve tenants");
    if (target != here) {
      web::response redirect(web::status::temporary_redirect, 11);
      redirect.set("Location", "http://" + target + "/tenants/" + tenant + "?redirected=1");
      co_return redirect;
    }
    balancer.count(tenant);  // Records one request, with the default cost of 1.
    co_return web::text_response(tenant + " is served by " + cluster.name());
  };
  const web::server http(here, {{web::verb::get, "/tenants/{name}", serve_tenant}});

  if (const auto serving = cluster.serve_when_joined(); !serving)
    std::cerr << "Not serving: " << serving.message() << '\n';
  return exit_code(cluster.wait_for_termination());
} catch (const std::exception& error) {
  std::cerr << "route_tenants: " << error.what() << '\n';
  return 2;
}
