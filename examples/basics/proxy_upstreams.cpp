// Keeps a proxy's server list in sync with the cluster's members. It writes nginx's upstream or
// HAProxy's backend, and makes the proxy reload it whenever the members change.
//
//     proxy_upstreams nginx|haproxy NAME GOSSIP_IP:PORT CLUSTER FILE RELOAD_COMMAND [SEED...]
//
// Each member is named after the address at which the proxy reaches it, such as "10.0.0.1:8080",
// and uses the placement `nginx` or `haproxy:number=name`. The proxy then sends each key to the
// member that lifering computes as its owner, so no member has to forward a request. This program
// joins as an observer, which owns no keys. The proxy's own configuration includes FILE (nginx, in
// its http block) or loads it with an additional -f (HAProxy), and sends requests to "lifering";
// the key is the header X-Key. If the cluster is encrypted, set LIFERING_KEY_FILE. The program
// leaves the cluster and exits when stdin is closed.
//
// RELOAD_COMMAND must return only when the reload is complete. HAProxy ignores SIGUSR2 while it
// starts or reloads, so with a bare `kill` it can miss the second of two quick changes.
//
// If the proxy does not support a member's name or weight, that member is logged and omitted. The
// proxy sends its keys to the remaining members. No other keys move.
#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/compat.hpp>
#include <limits>
#include <optional>
#include <string>
#include <vector>

namespace {

using server_list = std::vector<lifering::ring_node>;

/// Returns why the proxy can't use this server, or nothing if it can. A member chooses its own
/// name, so the name must be exactly an address. Anything else could add directives to the proxy's
/// configuration, or make the proxy reject the whole file.
std::optional<std::string> rejection_reason(const lifering::ring_node& server,
                                            const lifering::placement_options& placement) {
  const auto address = lifering::endpoint::parse(server.name);
  if (!address || address->to_string() != server.name || address->port == 0 ||
      address->scope != 0 || address->is_unspecified()) {
    return "its name is not an address such as 10.0.0.1:8080 or [2001:db8::1]:8080";
  }
  if (const auto problem = placement.validate({&server, 1})) return problem->text;
  return std::nullopt;
}

/// The members that go into the proxy's configuration, and those that can't.
struct selection {
  /// Sorted by name, which is the order in which the placements number them.
  server_list servers;
  std::string left_out;  ///< A line of explanation for each member that the proxy can't use.
};

/// Chooses the servers for the proxy. This reads the member list instead of the ring, because one
/// member with a weight that the placement rejects would stop all updates of the ring.
selection select_servers(const lifering::member_list& members,
                         const lifering::placement_options& placement) {
  selection result;
  for (const auto& member : members) {
    if (!member.takes_keys()) continue;
    const lifering::ring_node server{member.name, member.weight};
    if (const auto reason = rejection_reason(server, placement)) {
      result.left_out += "proxy_upstreams: omitting the member at " + member.address.to_string() +
                         " from the proxy configuration: " + *reason + '\n';
    } else {
      result.servers.push_back(server);
    }
  }
  return result;
}

std::string nginx_upstream(const server_list& servers) {
  std::string text = "upstream lifering {\n  hash $http_x_key consistent;\n";
  for (const auto& server : servers) {
    text += "  server " + server.name + " weight=" + to_string(server.weight) + ";\n";
  }
  return text + "}\n";
}

/// HAProxy hashes each server's `id`, so the ids must match the numbers that the placement uses.
std::string haproxy_backend(const server_list& servers,
                            const lifering::placement_options& placement) {
  std::string text = "backend lifering\n  balance hdr(X-Key)\n  hash-type consistent\n";
  const auto numbers = lifering::compat::haproxy_numbers(placement, servers);
  for (std::size_t i = 0; i < servers.size(); ++i) {
    std::string name = servers[i].name;  // HAProxy allows no brackets in a server's name.
    std::erase_if(name, [](char c) { return c == '[' || c == ']'; });
    text += "  server " + name + ' ' + servers[i].name + " id " +
            std::to_string(numbers[i].second) + " weight " + to_string(servers[i].weight) + '\n';
  }
  return text;
}

/// Replaces the file atomically, so that the proxy never reads half of it.
bool replace_file(const std::string& file, const std::string& text) {
  const std::string next = file + ".next";
  std::remove(next.c_str());
  // With "x", fopen() does not follow a symbolic link planted by an attacker.
  std::FILE* out = std::fopen(next.c_str(), "wx");
  if (out == nullptr) return false;
  const bool is_complete = std::fputs(text.c_str(), out) >= 0;
  return std::fclose(out) == 0 && is_complete && std::rename(next.c_str(), file.c_str()) == 0;
}

}  // namespace

int main(int argc, char** argv) try {
  const std::vector<std::string> arguments(argv + 1, argv + argc);
  if (arguments.size() < 6 || (arguments[0] != "nginx" && arguments[0] != "haproxy")) {
    std::cerr << "usage: proxy_upstreams nginx|haproxy NAME GOSSIP_IP:PORT CLUSTER FILE "
                 "RELOAD_COMMAND [SEED...]\n";
    return 2;
  }
  const bool is_nginx = arguments[0] == "nginx";
  const std::string& config_file = arguments[4];
  const std::string& reload_command = arguments[5];

  auto options = lifering::options::local();
  options.name = arguments[1];
  options.bind = arguments[2];
  options.cluster = arguments[3];
  options.seeds.assign(arguments.begin() + 6, arguments.end());
  options.weight = *lifering::weight::from_thousandths(0);
  lifering::compat::haproxy haproxy;
  haproxy.number = lifering::compat::haproxy::numbers::name;
  options.placement = is_nginx ? lifering::compat::nginx{}.placement() : haproxy.placement();

  std::string written;
  std::string reported;
  lifering::cluster cluster(lifering::options_from_environment(options));
  cluster.on_event([&](const lifering::member_event&) {
    const auto [servers, left_out] = select_servers(cluster.members(), options.placement);
    if (left_out != reported) {
      std::cerr << left_out;
      reported = left_out;
    }
    const std::string text =
        is_nginx ? nginx_upstream(servers) : haproxy_backend(servers, options.placement);
    // A proxy rejects an empty list of servers, so in that case it keeps the previous list.
    if (servers.empty() || text == written) return;
    if (!replace_file(config_file, text)) {
      std::cerr << "proxy_upstreams: failed to write " << config_file << '\n';
      return;
    }
    written = text;
    if (std::system(reload_command.c_str()) != 0)
      std::cerr << "proxy_upstreams: the reload command failed\n";
    for (const auto& warning : options.placement.warnings(servers)) {
      std::cerr << "proxy_upstreams: " << warning << '\n';
    }
    std::cout << servers.size() << " servers" << std::endl;
  });
  // This program handles no signals and can't be drained, so an error is a rejection.
  cluster.start().or_throw();

  std::cin.ignore(std::numeric_limits<std::streamsize>::max());  // Waits for the end of stdin.
  if (const auto left = cluster.leave(); !left) std::cerr << left.message() << '\n';
} catch (const std::exception& error) {
  std::cerr << "proxy_upstreams: " << error.what() << '\n';
  return 2;
}
