// One member of a shared cache, which demo.sh runs.
//
//     cache_member NAME IP:PORT SEED...
//
// The seeds are the addresses of all members. The program prints "ready" when they all share the
// cache, and then the value of each key that it reads from its standard input. At the end of the
// input, it hands off its entries and leaves the cluster.
#include <chrono>
#include <iostream>
#include <lifering/cache.hpp>
#include <lifering/cluster.hpp>
#include <string>
#include <thread>
#include <vector>

using namespace std::chrono_literals;

std::string query_database(const std::string& key) {
  std::cerr << "database query for " + key + '\n';
  return "the value of " + key;
}

int main(int argc, char** argv) try {
  if (argc < 4) {
    std::cerr << "usage: cache_member NAME IP:PORT SEED...\n";
    return 2;
  }
  const std::vector<std::string> seeds(argv + 3, argv + argc);
  lifering::cluster cluster({.name = argv[1],
                             .cluster = "demo-cache",
                             .bind = argv[2],
                             .seeds = seeds,
                             .protocol = lifering::options::local().protocol});
  // A member loads a value itself if the owner is slow, or if the cache is still forming. The demo
  // counts the loads, so this program has long timeouts, and waits for all of its peers.
  lifering::cache_node caches(cluster, {.peer_timeout = 10s, .lease = 3s});
  lifering::cache values(caches, "values", query_database);
  cluster.start().or_throw();
  while (caches.stats().nodes < seeds.size())
    std::this_thread::sleep_for(10ms);
  caches.wait_balanced(1min).or_throw();
  std::cout << "ready" << std::endl;

  for (std::string key; std::getline(std::cin, key);)
    std::cout << values.get(key).or_throw() << std::endl;
  cluster.leave().or_throw();
} catch (const std::exception& error) {
  std::cerr << "cache_member: " << error.what() << '\n';
  return 2;
}
