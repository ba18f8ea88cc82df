#include <iostream>
#include <lifering/shards.hpp>
#include <lifering/testing.hpp>
#include <string>

using namespace std::chrono_literals;

// A store in which every write adds one to the key's number. Both functions run at the key's owner.
struct counters : lifering::shards::memory_store {
  std::string read(std::uint32_t shard, std::string_view key, std::string_view) override {
    return std::string(find(shard, key).value_or(entry{"0"}).value);
  }
  std::string write(std::uint32_t shard, std::string_view key, std::string_view) override {
    const auto next = std::to_string(std::stoll(read(shard, key, {})) + 1);
    put(shard, key, next);
    return next;
  }
};

int main() {
  lifering::testing::network network;
  lifering::cluster cluster(network.options("a"));
  cluster.start();

  counters store;
  lifering::shards::node node(cluster, store, {.replicas = 2});
  node.wait_balanced(60s).or_throw();
  for (int i = 0; i < 2; ++i)
    std::cout << "visit " << node.write("visits", "").or_throw() << '\n';
}
