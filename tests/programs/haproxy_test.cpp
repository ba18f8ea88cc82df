// HAProxy in front of a cluster: each request lands on the member that owns its key.
#include <signal.h>

#include <fstream>
#include <iostream>

#include "programs/proxy.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;

TEST_CASE("HAProxy sends each key to the member that owns it, also after one was killed",
          "[proxy]") {
  const auto haproxy = find_program("haproxy");
  if (!haproxy) {
    std::cout << "SKIPPED: haproxy is not installed (apt-get install haproxy)\n";
    return;
  }
  proxy_setup setup{"haproxy", "haproxy:number=name", {}, SIGUSR2};
  setup.configure = [&haproxy](const std::string& directory, int port) {
    std::ofstream(directory + "/haproxy.cfg")
        << "global\n  maxconn 200\ndefaults\n  mode http\n  timeout connect 10s\n"
           "  timeout client 10s\n  timeout server 10s\nfrontend front\n  bind 127.0.0.1:"
        << port << "\n  default_backend lifering\n";
    // -W: run a master process, which reloads its configuration on a signal.
    return std::vector<std::string>{
        *haproxy, "-W", "-f", directory + "/haproxy.cfg", "-f", directory + "/servers"};
  };
  check_routing_through(setup);
}
