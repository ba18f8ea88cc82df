// Replicas on a roster of six names, of which only two run.
#include <lifering/cluster.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/testing.hpp>
#include <print>
#include <string>

int main() {
  lifering::testing::network network;
  lifering::cluster cluster(network.options("b-1"));
  lifering::cluster other(network.options("c-0"));
  cluster.update({.service = "10.0.1.1:8081"});
  other.update({.service = "10.0.2.1:8081"});
  cluster.start().or_throw();
  other.start().or_throw();
  if (!lifering::testing::eventually([&] { return cluster.ring().size() == 2; })) return 1;

  lifering::hash_ring roster;
  for (const std::string name : {"a-0", "a-1", "b-0", "b-1", "c-0", "c-1"})
    roster.add({.name = name, .zone = name.substr(0, name.rfind('-'))});
  lifering::monitor(cluster).expect({"a-0", "a-1", "b-0", "b-1", "c-0", "c-1"});

  const lifering::member_list members = cluster.members();
  for (const std::string& replica : roster.owners("apple", 3)) {
    const lifering::member* const running = members.find(replica);
    std::println("{}: {}", replica, running != nullptr ? running->service : "down");
  }
}
