// The first example of the README, with the code around it that it needs to run.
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
    reject_for_now();  // No member takes keys at the moment.
  } else if (owner->name == cluster.name() || was_forwarded) {
    serve(key);
  } else {
    forward_once(key, owner->service);  // Mark the request, and don't block this thread.
  }
}

// Stands in for a server. One request comes before this member serves, one afterwards, and then
// the process is told to stop.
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

  static lifering::cluster cluster({
      .name = "shop-1",  // Unique, and the same after a restart.
      .cluster = "shop",
      .bind = gossip_address,
      .seeds = seeds,  // Addresses or DNS names of other members.
      .service = "10.0.0.1:8080",
      .phase = lifering::member_phase::joining,  // It owns no keys at first.
  });
  std::signal(SIGTERM, [](int) { cluster.begin_leave(); });
  cluster.start();  // Joins in the background.
  const auto server = start_your_server(cluster);
  cluster.serve_when_joined();                // Takes its share of the keys.
  cluster.wait_for_termination().or_throw();  // Returns when the others have taken them over.
  std::cout << "left\n";
}
