#include <iostream>
#include <lifering/cluster/routing.hpp>
#include <string>

#include "http_server.hpp"
#include "service.hpp"

int main() try {
  const stop_signals signals;
  lifering::options options = options_from_environment();
  options.services = {{variable("ROLE"), options.service}};  // Each role has a ring of its own.
  options.pins_file = options.name + ".pins";                // Keeps what `lifering pin` has set.
  if (const std::string tenant = variable("DEDICATED_TO", ""); !tenant.empty()) {
    options.pins = {{tenant}};
    options.dedicated = true;
  }
  lifering::cluster cluster(options);
  cluster.start();

  http_server http;
  http.Get(R"(/tenants/(\w{1,64}))", [&](const auto& in, auto& out) {
    const std::string tenant = in.matches.str(1);
    const auto owner = cluster.owner(tenant);
    const auto keeper = lifering::routing(cluster, "history").owner(tenant);
    if (!owner || !keeper) return reply(out, "an instance is missing", 503);
    reply(out, tenant + " belongs to " + owner->name + ", and its history is at " +
                   keeper->services.at("history"));
  });
  http.start(cluster.self().service);

  join_seeds(cluster);
  cluster.serve();
  wait_for_stop(signals, cluster);
  return exit_code_of(cluster.leave());
} catch (const std::exception& error) {
  std::cerr << "pins: " << error.what() << '\n';
  return 2;
}
