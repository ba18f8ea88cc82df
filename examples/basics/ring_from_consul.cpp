// Builds a ring from the healthy servers of a Consul service, for applications that already use
// Consul for service discovery.
//
//     ring_from_consul SERVICE [CONSUL]      CONSUL defaults to http://127.0.0.1:8500
//
// Prints the owner of each key read from stdin. Lookups are local, and all processes with the same
// server list compute the same owners.
#include <httplib.h>

#include <chrono>
#include <cstdlib>
#include <iostream>
#include <lifering/ring.hpp>
#include <nlohmann/json.hpp>
#include <set>
#include <thread>

namespace {

/// Returns a ring node for each distinct ADDRESS:PORT in Consul's response, with `Weights.Passing`
/// as its weight.
std::vector<lifering::ring_node> read_nodes(const std::string& response) {
  std::vector<lifering::ring_node> nodes;
  std::set<std::string> names;
  // Reject deeply nested JSON, on which the recursive dump() below would overflow the stack.
  const auto limit_depth = [](int depth, auto, auto&) {
    if (depth > 64) throw std::length_error("the response is nested too deeply");
    return true;
  };
  for (const auto& entry : nlohmann::json::parse(response, limit_depth)) {
    const auto& service = entry.at("Service");
    std::string address = service.at("Address");
    if (address.empty()) address = entry.at("Node").at("Address");
    const auto weight = lifering::weight::parse(service.at("Weights").at("Passing").dump());
    const std::string name = address + ':' + service.at("Port").dump();
    if (names.insert(name).second) nodes.push_back({name, weight.value_or(lifering::weight())});
  }
  return nodes;
}

/// Keeps the ring up to date with blocking queries: Consul responds when the list has changed since
/// `index`, or after five minutes.
void follow(const std::string& service, const std::string& consul, lifering::hash_ring& ring) {
  httplib::Client client(consul);
  client.set_read_timeout(std::chrono::minutes(6));
  constexpr std::size_t max_response_size = 64 * 1024 * 1024;
  unsigned long long index = 0;
  while (true) {
    std::string body;
    const auto response = client.Get(
        "/v1/health/service/" + service + "?passing&wait=5m&index=" + std::to_string(index),
        [&](const char* data, std::size_t size) {
          body.append(data, size);
          return body.size() < max_response_size;
        });
    try {
      if (!response) throw std::runtime_error("request failed, or the response exceeded 64 MiB");
      if (response->status != 200)
        throw std::runtime_error("HTTP " + std::to_string(response->status));
      const auto change = ring.assign(read_nodes(body));
      const auto next = std::stoull(response->get_header_value("X-Consul-Index"));
      index = next < index ? 0 : next;  // A lower index means that Consul has restarted.
      if (change.changed) std::cerr << change.nodes << " servers\n";
    } catch (const std::exception& error) {
      std::cerr << "Consul at " << consul << ": " << error.what()
                << "; keeping the previous server list\n";
      std::this_thread::sleep_for(std::chrono::seconds(1));
    }
  }
}

}  // namespace

int main(int argc, char** argv) {
  if (argc < 2) {
    std::cerr << "usage: ring_from_consul SERVICE [CONSUL]\n";
    return 2;
  }
  const std::string service = argv[1];
  const std::string consul = argc > 2 ? argv[2] : "http://127.0.0.1:8500";

  static lifering::hash_ring ring;
  std::thread watcher(follow, service, consul, std::ref(ring));
  watcher.detach();

  std::string key;
  while (std::getline(std::cin, key))
    std::cout << ring.owner(key).value_or("nobody") << std::endl;

  // Skip static destructors, because the watcher thread may still be using the ring.
  std::quick_exit(0);
}
