// Usage: quick_start IP. Prints the owner of a key whenever keys move.
#include <iostream>
#include <lifering/cluster.hpp>

int main(int argc, char** argv) {
  if (argc != 2) return 2;
  const std::string ip = argv[1];
  lifering::cluster cluster(
      {.name = ip, .cluster = "shop", .bind = ip + ":7946", .seeds = {"127.0.0.1:7946"}});
  cluster.on_event([&](const lifering::ring_event& event) {
    const auto owner = cluster.owner("alice");
    if (owner && event.moved > 0) std::cout << "alice belongs to " << owner->name << std::endl;
  });
  return cluster.run();  // Joins, takes its share of the keys, and leaves on Ctrl-C or SIGTERM.
}
