// Diverts requests from a key's owner while that owner has too many requests in flight.
#include <cstdint>
#include <iostream>
#include <lifering/ring.hpp>
#include <map>
#include <string>

// Chooses a node for each of `requests` concurrent requests of one tenant, and prints the totals.
void send_burst(const lifering::ring_table& ring, const std::string& tenant, unsigned requests) {
  std::map<std::string, std::uint64_t> in_flight;
  // With few requests in flight, a node often exceeds its share by chance, so ignore small loads.
  const auto load = [&](const lifering::ring_node& node) -> std::uint64_t {
    return in_flight[node.name] < 16 ? 0 : in_flight[node.name];
  };
  for (std::uint64_t total = 0; total < requests; ++total) {
    const auto* target = ring.pick(tenant, load, total, 1250);  // At most 1.25 times its share.
    if (target) ++in_flight[target->name];  // Decrement it when the response arrives.
  }

  std::cout << requests << " concurrent requests:";
  for (const auto& [name, count] : in_flight)
    std::cout << ' ' << name << '=' << count;
  std::cout << '\n';
}

int main() {
  lifering::hash_ring ring;  // A member would use cluster.ring().
  ring.assign({{.name = "a"}, {.name = "b"}, {.name = "c"}});
  const auto view = ring.view();
  send_burst(view, "acme", 10);
  send_burst(view, "acme", 120);
}
