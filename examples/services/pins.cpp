// Creates a service ring for each role, and pins tenants to members. guide/balancer.md explains
// it.
#include <csignal>
#include <iostream>
#include <lifering/cluster/routing.hpp>
#include <string>

#include "environment.hpp"
#include "http_server.hpp"

int main() try {
  lifering::options options = lifering::options_from_environment(default_addresses());
  options.services = {{variable("ROLE"), options.service}};  // Each role has a service ring.
  options.pins_file = options.name + ".pins";                // Persists `lifering pin` changes.
  if (const std::string tenant = variable("DEDICATED_TO", ""); !tenant.empty()) {
    options.pins = {tenant};
    options.dedicated = true;
  }
  static lifering::cluster cluster(options);
  for (const int signal_number : {SIGTERM, SIGINT})
    std::signal(signal_number, [](int) { cluster.begin_leave(); });
  cluster.start();

  const auto locate = [&](web::request& request) -> web::awaitable<web::response> {
    const std::string& tenant = request.values[0];
    const auto owner = cluster.owner(tenant);
    const auto history_owner = lifering::routing(cluster, "history").owner(tenant);
    if (!owner || !history_owner)
      throw std::runtime_error("no member is available for this tenant or its history");
    co_return web::text_response(tenant + " belongs to " + owner->name +
                                 ", and its history is at " +
                                 history_owner->services.at("history"));
  };
  const web::server http(cluster.self().service, {{web::verb::get, "/tenants/{name}", locate}});

  if (const auto serving = cluster.serve_when_joined(); !serving)
    std::cerr << "Not serving: " << serving.message() << '\n';
  return exit_code(cluster.wait_for_termination());
} catch (const std::exception& error) {
  std::cerr << "pins: " << error.what() << '\n';
  return 2;
}
