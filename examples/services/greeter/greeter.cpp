#include <httplib.h>

#include <iostream>
#include <lifering/http.hpp>
#include <string>

#include "local_server.hpp"

// Returns "alice" for "/hello/alice?language=en". The router and the handler must agree on the key.
std::string user_in(const std::string& target) {
  const std::string path = target.substr(0, target.find('?'));
  return path.substr(path.rfind('/') + 1);
}

int main(int argc, char** argv) try {
  if (argc != 2) {
    std::cerr << "usage: greeter MEMBER_NUMBER (1 to 9)\n";
    return 2;
  }
  const std::string number = argv[1];

  lifering::options options;
  options.name = "greeter-" + number;                    // Unique, and stable across restarts.
  options.cluster = "tutorial";                          // The same on all members.
  options.bind = "127.0.0.1:710" + number;               // The gossip address.
  options.seeds = {"127.0.0.1:7101", "127.0.0.1:7102"};  // The members to contact first.
  options.service = "127.0.0.1:800" + number;            // The HTTP address for clients and peers.
  options.control = "127.0.0.1:900" + number;            // The address of the status page.

  lifering::cluster cluster(options);
  cluster.on_event([](const lifering::member_event& event) {
    std::cout << event.subject.name << ' ' << event.kind << std::endl;
  });

  // An ordinary HTTP server, on a port that only the router uses.
  httplib::Server server;
  server.Get(R"(/hello/\w+)", [&](const httplib::Request& request, httplib::Response& response) {
    const std::string user = user_in(request.target);
    response.set_content("Hello " + user + ", this is " + cluster.name() + "\n", "text/plain");
  });
  const local_server local(server);

  // The router listens at options.service, and passes each request to the owner of its key.
  lifering::http_options routing;
  routing.server = local.address();
  routing.workers = local.workers();
  routing.key = [](const lifering::http_request& request) { return user_in(request.target); };
  lifering::http_router router(cluster, routing);

  // Returns after a signal, when the peers have taken over the keys and all requests are complete.
  return cluster.run();
} catch (const std::exception& error) {
  std::cerr << "greeter: " << error.what() << '\n';
  return 2;
}
