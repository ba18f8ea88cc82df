// Looks up key owners from a process outside the cluster, by watching the cluster's ring table.
#include <unistd.h>

#include <iostream>
#include <lifering/cluster.hpp>
#include <lifering/ring_client.hpp>
#include <lifering/testing.hpp>
#include <map>
#include <string>
#include <vector>

int main() {
  // The cluster. In production these are three processes, and `control` is "0.0.0.0:7947".
  const std::string read_token = "a-long-random-read-token";
  lifering::testing::network network;
  std::map<std::string, lifering::cluster> members;
  std::vector<std::string> control_addresses;
  for (const std::string name : {"a", "b", "c"}) {
    auto options = network.options(name);
    options.service = name + ".example:8080";
    options.control = "/tmp/shop-" + std::to_string(::getpid()) + name + ".sock";
    options.control_read_token = read_token;
    members.try_emplace(name, options);
    members.at(name).start().or_throw();
    control_addresses.push_back(options.control.text());
  }
  // The client will download the ring from one member, so wait until each knows all three.
  for (const auto& entry : members) {
    const lifering::cluster& member = entry.second;
    if (!lifering::testing::eventually([&] { return member.ring().size() == 3; })) return 1;
  }

  // The front end, which is not a cluster member.
  const lifering::ring_client client(
      {.members = control_addresses, .token = read_token, .cluster = "test"});
  client.wait_for_table(std::chrono::seconds(30)).or_throw();

  // Waits until the client's ring has `size` members, and then prints the owners of three tenants.
  const auto show_ring_of = [&](std::size_t size) {
    return lifering::testing::eventually([&] {
      const auto ring = client.ring();
      if (ring.members().size() != size) return false;
      for (const char* tenant : {"acme", "globex", "initech"})
        std::cout << tenant << " -> " << ring.owner(tenant)->service << '\n';
      return true;
    });
  };
  if (!show_ring_of(3)) return 1;

  std::cout << "Member a crashes.\n";
  members.erase("a");
  return show_ring_of(2) ? 0 : 1;
}
