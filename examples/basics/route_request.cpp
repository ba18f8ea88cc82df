// Joins a cluster, routes each request to the owner of its key, and leaves gracefully on SIGTERM.
#include <csignal>
#include <iostream>
#include <lifering/cluster.hpp>
#include <string>
#include <thread>
#include <vector>

void reject_for_now() {
  std::cout << "rejected, since the key has no owner\n";
}
void serve(const std::string& key) {
  std::cout << "served " << key << '\n';
}
void forward_once(const std::string& key, const std::string& address) {
  std::cout << "forwarded " << key << " to " << address << '\n';
}

void handle(const lifering::cluster& cluster, const std::string& key, bool was_forwarded) {
  const auto owner = cluster.owner(key);
  if (!owner) {
    reject_for_now();  // No member currently owns keys.
  } else if (owner->name == cluster.name() || was_forwarded) {
    serve(key);
  } else {
    forward_once(key, owner->service);  // Mark it as forwarded. Do not block.
  }
}

// A placeholder for your server. It handles one request before this member is ready and one
// afterwards, and then sends SIGTERM to the process.
std::jthread start_your_server(const lifering::cluster& cluster) {
  handle(cluster, "user:42", false);
  return std::jthread([&cluster] {
    while (!cluster.readiness().ready)
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
    handle(cluster, "user:42", false);
    std::raise(SIGTERM);
  });
}

int main() {
  const std::string gossip_address = "127.0.0.1:0";
  const std::vector<std::string> seeds;

  lifering::cluster cluster({
      .name = "shop-1",  // Unique, and stable across restarts.
      .cluster = "shop",
      .bind = gossip_address,
      .seeds = seeds,  // Addresses or DNS names of other members.
      .service = "10.0.0.1:8080",
  });
  const auto server = start_your_server(cluster);  // Serves until it is destroyed.
  return cluster.run();  // Joins, serves, and hands off the keys after SIGTERM or SIGINT.
}
