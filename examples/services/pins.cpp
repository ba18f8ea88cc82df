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
  member_end end(cluster);
  cluster.start();

  const auto locate = [&](web::request& in) -> web::awaitable<web::response> {
    const std::string& tenant = in.values[0];
    const auto owner = cluster.owner(tenant);
    const auto keeper = lifering::routing(cluster, "history").owner(tenant);
    if (!owner || !keeper) throw std::runtime_error("an instance is missing");
    co_return web::text_response(tenant + " belongs to " + owner->name +
                                 ", and its history is at " + keeper->services.at("history"));
  };
  const web::server http(cluster.self().service, {{web::verb::get, "/tenants/{name}", locate}});

  wait_for_seeds(cluster);
  cluster.serve();
  signals.wait();
  return end.leave();
} catch (const std::exception& error) {
  std::cerr << "pins: " << error.what() << '\n';
  return 2;
}
