// Keeps a proxy's list of servers the cluster's: writes nginx's upstream or HAProxy's backend from
// the members, and has the proxy reload it whenever they change.
//
//     proxy_upstreams nginx|haproxy NAME GOSSIP_IP:PORT CLUSTER FILE RELOAD_COMMAND [SEED...]
//
// The instances are members named by the address that the proxy reaches them at, "10.0.0.1:8080",
// with the placement `nginx` or `haproxy:number=name`. Then the proxy sends each key where the
// members themselves say that it belongs, and an instance never forwards. This program is a member
// without weight, so that it owns nothing. The proxy's own configuration includes FILE (nginx, in
// its http block) or is given it as one more -f (HAProxy), and sends requests to "lifering"; the
// key is the header X-Key. If the cluster is encrypted, set LIFERING_KEY_FILE. The program ends
// with its stdin.
//
// RELOAD_COMMAND must return only when the reload is complete. HAProxy ignores SIGUSR2 while it
// starts or reloads, so with a bare `kill` it can miss the second of two quick changes.
//
// A member whose name or weight the proxy can't take is reported and left out. The proxy sends its
// keys to the other members, whose own keys stay where they are.
#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/compat.hpp>
#include <optional>
#include <string>
#include <vector>

namespace {

using nodes = std::vector<lifering::ring_node>;

/// Why the proxy can't have this server, or nothing. A member chooses its own name, so the name
/// must be exactly an address. Anything else could add directives to the proxy's configuration, or
/// make the proxy refuse the whole file.
std::optional<std::string> fault_of(const lifering::ring_node& server,
                                    const lifering::placement_options& placement) {
  const auto address = lifering::endpoint::parse(server.name);
  if (!address || address->to_string() != server.name || address->port == 0 ||
      address->scope != 0 || address->is_unspecified()) {
    return "its name isn't an address such as 10.0.0.1:8080 or [2001:db8::1]:8080";
  }
  if (const auto refused = placement.validate({&server, 1})) return refused->text;
  return std::nullopt;
}

struct selection {
  nodes servers;         ///< In the order of their names, as the placements count them.
  std::string left_out;  ///< A line for each member that the proxy can't have.
};

/// Reads the members and not the ring, which isn't updated while one member's weight is absurd.
selection select_servers(const lifering::member_list& members,
                         const lifering::placement_options& placement) {
  selection result;
  for (const auto& member : members) {
    if (!member.takes_keys()) continue;
    const lifering::ring_node server{member.name, member.weight};
    if (const auto fault = fault_of(server, placement)) {
      result.left_out += "proxy_upstreams: the member at " + member.address.to_string() +
                         " is left out: " + *fault + '\n';
    } else {
      result.servers.push_back(server);
    }
  }
  return result;
}

std::string nginx_upstream(const nodes& servers) {
  std::string text = "upstream lifering {\n  hash $http_x_key consistent;\n";
  for (const auto& server : servers) {
    text += "  server " + server.name + " weight=" + to_string(server.weight) + ";\n";
  }
  return text + "}\n";
}

/// HAProxy makes points of a server's number, which is written here as the placement counts it.
std::string haproxy_backend(const nodes& servers, const lifering::placement_options& placement) {
  std::string text = "backend lifering\n  balance hdr(X-Key)\n  hash-type consistent\n";
  const auto numbers = lifering::compat::haproxy_numbers(placement, servers);
  for (std::size_t i = 0; i < servers.size(); ++i) {
    std::string name = servers[i].name;  // HAProxy's own names have no brackets.
    std::erase_if(name, [](char c) { return c == '[' || c == ']'; });
    text += "  server " + name + ' ' + servers[i].name + " id " +
            std::to_string(numbers[i].second) + " weight " + to_string(servers[i].weight) + '\n';
  }
  return text;
}

/// Replaces the file as a whole, so that the proxy never reads a part.
bool write_whole(const std::string& file, const std::string& text) {
  const std::string next = file + ".next";
  std::remove(next.c_str());
  std::FILE* out = std::fopen(next.c_str(), "wx");  // With "x" it follows no planted link.
  if (out == nullptr) return false;
  const bool is_complete = std::fputs(text.c_str(), out) >= 0;
  return std::fclose(out) == 0 && is_complete && std::rename(next.c_str(), file.c_str()) == 0;
}

int run(const std::vector<std::string>& given) {
  const bool is_nginx = given[0] == "nginx";
  auto options = lifering::options::local();
  options.name = given[1];
  options.bind = given[2];
  options.cluster = given[3];
  options.seeds.assign(given.begin() + 6, given.end());
  options.weight = *lifering::weight::from_thousandths(0);
  lifering::compat::haproxy haproxy;
  haproxy.number = lifering::compat::haproxy::numbers::name;
  options.placement = is_nginx ? lifering::compat::nginx{}.placement() : haproxy.placement();

  std::string written;
  std::string reported;
  lifering::cluster cluster(lifering::options_from_environment(options));
  cluster.on_event([&](const lifering::member_event&) {
    const auto [servers, left_out] = select_servers(cluster.members(), options.placement);
    if (left_out != reported) std::cerr << (reported = left_out);
    const std::string text =
        is_nginx ? nginx_upstream(servers) : haproxy_backend(servers, options.placement);
    // A proxy can't have a list of no server; it keeps the last one.
    if (servers.empty() || text == written) return;
    if (!write_whole(given[4], text)) {
      std::cerr << "proxy_upstreams: " << given[4] << " can't be written\n";
      return;
    }
    written = text;
    if (std::system(given[5].c_str()) != 0) std::cerr << "proxy_upstreams: reload failed\n";
    for (const auto& trap : options.placement.warnings(servers)) {
      std::cerr << "proxy_upstreams: " << trap << '\n';
    }
    std::cout << servers.size() << " servers" << std::endl;
  });
  cluster.start().serve_when_joined();
  if (cluster.self().phase == lifering::member_phase::joining)
    cluster.wait_for_end().or_throw();  // A seed has refused us.

  for (std::string line; std::getline(std::cin, line);) {
  }
  if (const auto left = cluster.leave(); !left) std::cerr << left.message << '\n';
  return 0;
}

}  // namespace

int main(int argc, char** argv) {
  const std::vector<std::string> given(argv + 1, argv + argc);
  if (given.size() < 6 || (given[0] != "nginx" && given[0] != "haproxy")) {
    std::cerr << "usage: proxy_upstreams nginx|haproxy NAME GOSSIP_IP:PORT CLUSTER FILE "
                 "RELOAD_COMMAND [SEED...]\n";
    return 2;
  }
  try {
    return run(given);
  } catch (const std::exception& error) {
    std::cerr << "proxy_upstreams: " << error.what() << '\n';
    return 2;
  }
}
