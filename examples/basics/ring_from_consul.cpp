// Builds a ring from the healthy servers of a Consul service, for applications whose membership
// Consul keeps.
//
//     ring_from_consul SERVICE [CONSUL]      CONSUL defaults to http://127.0.0.1:8500
//
// Prints the owner of each key that it reads. Every process with the same list names the same
// owners, without another request.
#include <httplib.h>

#include <chrono>
#include <iostream>
#include <lifering/ring.hpp>
#include <nlohmann/json.hpp>
#include <set>
#include <thread>

namespace {

/// Returns a ring node for each distinct ADDRESS:PORT in Consul's answer, with `Weights.Passing` as
/// its weight.
std::vector<lifering::ring_node> read_nodes(const std::string& answer) {
  std::vector<lifering::ring_node> nodes;
  std::set<std::string> names;
  // Reject deeply nested JSON, on which the recursive dump() below would overflow the stack.
  const auto limit_depth = [](int depth, auto, auto&) {
    return depth <= 64 ? true : throw std::length_error("the answer is nested too deeply");
  };
  for (const auto& entry : nlohmann::json::parse(answer, limit_depth)) {
    const auto& service = entry.at("Service");
    std::string address = service.at("Address");
    if (address.empty()) address = entry.at("Node").at("Address");
    const auto weight = lifering::weight::parse(service.at("Weights").at("Passing").dump());
    const std::string name = address + ':' + service.at("Port").dump();
    if (names.insert(name).second) nodes.push_back({name, weight.value_or(lifering::weight())});
  }
  return nodes;
}

/// Keeps the ring up to date with blocking queries: Consul answers when the list has changed since
/// `index`, or after five minutes.
void follow(const std::string& service, const std::string& consul, lifering::hash_ring& ring) {
  httplib::Client client(consul);
  client.set_read_timeout(std::chrono::minutes(6));
  for (unsigned long long index = 0;;) {
    std::string body;
    const auto answer = client.Get(
        "/v1/health/service/" + service + "?passing&wait=5m&index=" + std::to_string(index),
        [&](const char* data, std::size_t size) {
          return body.append(data, size).size() < 64 << 20;
        });
    try {
      if (!answer) throw std::runtime_error("no answer, or one above 64 MiB");
      if (answer->status != 200) throw std::runtime_error("HTTP " + std::to_string(answer->status));
      const auto change = ring.assign(read_nodes(body));
      const auto next = std::stoull(answer->get_header_value("X-Consul-Index"));
      index = next < index ? 0 : next;  // A lower index means that Consul has restarted.
      if (change.changed) std::cerr << change.nodes << " servers\n";
    } catch (const std::exception& error) {
      std::cerr << "Consul at " << consul << ": " << error.what() << "; the last list stays\n";
      std::this_thread::sleep_for(std::chrono::seconds(1));
    }
  }
}

}  // namespace

int main(int argc, char** argv) {
  if (argc < 2) return std::cerr << "usage: ring_from_consul SERVICE [CONSUL]\n", 2;
  static lifering::hash_ring ring;
  std::thread(follow, argv[1], argc > 2 ? argv[2] : "http://127.0.0.1:8500", std::ref(ring))
      .detach();
  for (std::string key; std::getline(std::cin, key);)
    std::cout << ring.owner(key).value_or("nobody") << std::endl;
  std::quick_exit(0);
}
