// The first example of the README, with the code around it that it needs to run.
#include <iostream>
#include <lifering/cluster.hpp>
#include <string>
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

int main() {
  const std::string gossip_address = "127.0.0.1:0";
  const std::vector<std::string> seeds;

  lifering::cluster cluster({.name = "shop-1",  // Unique, and the same after a restart.
                             .cluster = "shop",
                             .bind = gossip_address,
                             .seeds = seeds,  // Addresses or DNS names of other members.
                             .service = "10.0.0.1:8080"});
  cluster.start();  // Joins in the background.

  handle(cluster, "user:42", false);
  cluster.drain();
  handle(cluster, "user:42", false);
}
