// A real proxy in front of a cluster's backends: what nginx_test and haproxy_test share.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "support/processes/agent.hpp"

namespace lifering_test {

/// The path of a program of the system; nothing where it isn't installed.
std::optional<std::string> find_program(const std::string& name);

/// A port on loopback that is free now.
int free_port();

/// A backend: an agent, and an HTTP server at the address that is the agent's name. The server
/// responds to every request with that name.
class backend {
 public:
  backend(const std::string& placement, const std::vector<std::string>& seeds);
  ~backend();

  const std::string& name() const { return name_; }
  agent& member() { return *agent_; }

  /// Stops the server and kills the agent.
  void kill();

 private:
  void serve() const;

  int listener_ = -1;
  std::string name_;
  std::atomic<bool> is_killed_{false};
  std::thread thread_;
  std::unique_ptr<agent> agent_;
};

using backends = std::vector<std::unique_ptr<backend>>;

/// The name of the backend that served a request for a key through the proxy at a port.
std::string request(int port, const std::string& key);

/// The 500 keys that the tests request.
std::vector<std::string> requested_keys();

/// Whether each of 500 requests reaches the member that owns its key.
bool all_reach_their_owner(int port, backends& all);

/// A proxy's process. It gets SIGTERM and not SIGKILL in the end, so that it stops its worker
/// processes.
class proxy {
 public:
  explicit proxy(const std::vector<std::string>& words) : process_(words) {}
  ~proxy();
  process& child() { return process_; }

 private:
  process process_;
};

/// What differs from one proxy to the other.
struct proxy_setup {
  std::string kind;       ///< The first argument of proxy_upstreams.
  std::string placement;  ///< The value of the agents' --placement.

  /// Writes the proxy's configuration into a directory, and gives the command line that starts it,
  /// with the list of servers in DIRECTORY/servers.
  std::function<std::vector<std::string>(const std::string& directory, int port)> configure;
  int reload_signal;
};

/// Starts five backends behind a proxy, and checks that 500 requests reach their keys' owners, both
/// before and after one backend is killed.
void check_routing_through(const proxy_setup& setup);

}  // namespace lifering_test
