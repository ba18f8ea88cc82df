#include <iostream>
#include <lifering/cache.hpp>
#include <lifering/testing.hpp>
#include <optional>
#include <string>

using namespace std::chrono_literals;

// Stands for your database. It is called only for keys that no instance has.
lifering::loaded query_user(const std::string& id) {
  std::cout << "  the database is asked for " << id << '\n';
  if (id == "nobody") return {std::nullopt, 5min};  // "Not found" is cached too.
  return "the profile of " + id;
}

// One instance of your service. The long timeouts are only for running this on a busy machine.
struct instance {
  explicit instance(const lifering::options& options) : cluster(options) {
    cluster.start();
    const lifering::shards::options generous{
        .name = "cache", .request_timeout = 1min, .peer_timeout = 1min, .lease = 15s};
    caches.emplace(cluster, lifering::cache_node_options{.node = generous});
    users.emplace(*caches, "users", query_user,
                  lifering::cache_options{.expiry = 1h, .load_timeout = 1min});
  }

  void show(const std::string& id) {
    const auto user = users->get(id);
    std::cout << cluster.self().name << ": " << (user ? user.value : user.message) << '\n';
  }

  lifering::cluster cluster;
  std::optional<lifering::cache_node> caches;  // The memory and the port, for any number of caches.
  std::optional<lifering::cache> users;
};

int main() {
  lifering::testing::network network;  // In production, give each instance an address and seeds.
  instance a(network.options("a"));
  instance b(network.options("b"));
  if (!lifering::testing::eventually([&] { return a.caches->stats().nodes == 2; }, 1min)) return 1;
  a.caches->wait_balanced(1min).or_throw();

  a.show("ada");
  b.show("ada");
  a.show("nobody");
  b.show("nobody");

  b.users->set("ada", "the new profile of ada").or_throw();
  a.show("ada");

  a.caches->leave(1min).or_throw();  // Hands its entries over, as before a restart.
  b.show("ada");
}
