// Usage: route_http NAME IP SEED. Every member accepts any tenant's requests at IP:8080.
#include <iostream>
#include <lifering/http.hpp>

#include "local_server.hpp"

int main(int argc, char** argv) try {
  if (argc != 4) return 2;
  const std::string ip = argv[2];
  // Variables add to these options, such as LIFERING_KEY_FILE and LIFERING_CONTROL_TOKEN.
  lifering::cluster cluster(lifering::options_from_environment({
      .name = argv[1],  // Unique, and stable across restarts.
      .cluster = "shop",
      .bind = ip + ":7946",     // Gossip, over UDP and TCP.
      .seeds = {argv[3]},       // The gossip addresses or DNS names of some members.
      .service = ip + ":8080",  // The router listens here.
      .control = ip + ":7947",  // Your load balancer checks /ready here.
  }));

  httplib::Server server;
  server.Get("/", [&](const httplib::Request&, httplib::Response& response) {
    response.set_content("served by " + cluster.name() + '\n', "text/plain");
  });
  const local_server local(server);  // Runs it in the background, on a Unix socket.

  const auto tenant = [](const auto& request) { return request.header("X-Tenant"); };
  const lifering::http_router router(
      cluster, {.server = local.address(), .workers = local.workers(), .key = tenant});
  return cluster.run();  // Returns after the leave and the last response.
} catch (const std::exception& error) {
  std::cerr << error.what() << '\n';
  return 2;
}
