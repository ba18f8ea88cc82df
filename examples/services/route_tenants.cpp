// Routes requests by the header X-Tenant, and responds with the name of the member that serves
// them. A balancer moves hot tenants, and an operator can pin them. See guide/placements.md.
#include <httplib.h>

#include <chrono>
#include <iostream>
#include <lifering/balancer.hpp>
#include <lifering/http.hpp>

#include "environment.hpp"
#include "local_server.hpp"

int main() try {
  lifering::options options = lifering::options_from_environment(default_addresses());
  options.pins_file = options.name + ".pins";  // Persists the changes of `lifering pin`.
  lifering::cluster cluster(options);

  lifering::balancer_options balancing;
  balancing.max_width = number_variable("MAX_WIDTH", 1);
  balancing.min_load = number_variable("MIN_LOAD", 50);
  balancing.interval = std::chrono::milliseconds(number_variable("INTERVAL_MS", 5000));
  lifering::balancer balancer(cluster, balancing);

  httplib::Server server;
  server.Get("/", [&](const httplib::Request& request, httplib::Response& response) {
    balancer.count(request.get_header_value("X-Tenant"));  // One request, with a cost of 1.
    response.set_content("served by " + cluster.name() + '\n', "text/plain");
  });
  local_server local(server);

  lifering::http_options routing{.server = local.address(), .workers = local.workers()};
  routing.shutdown_delay = std::chrono::seconds(1);  // Enough for a proxy that follows the ring.
  // The router sends all requests of a key to one member. If members may share a tenant, a proxy
  // must choose among them, and each member serves whatever it receives; see guide/proxies.md.
  if (balancing.max_width == 1)
    routing.key = [](const lifering::http_request& request) { return request.header("X-Tenant"); };
  lifering::http_router router(cluster, routing);
  return cluster.run();
} catch (const std::exception& error) {
  std::cerr << "route_tenants: " << error.what() << '\n';
  return 2;
}
