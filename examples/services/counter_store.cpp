#include <iostream>
#include <lifering/shards.hpp>
#include <string>

#include "http_server.hpp"
#include "service.hpp"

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

int main() try {
  const stop_signals signals;
  lifering::cluster cluster(options_from_environment());
  cluster.start();

  counters store;
  lifering::shards::node node(cluster, store, {.replicas = 2});

  http_server http;
  http.Post(R"(/visits/(\w{1,64}))", [&](const auto& in, auto& out) {
    reply(out, node.write(in.matches.str(1), "").or_throw());
  });
  http.start(cluster.self().service);

  join_seeds(cluster);
  cluster.serve();
  wait_for_stop(signals, cluster);
  return exit_code_of(cluster.leave());  // Hands the counters over to the other instances.
} catch (const std::exception& error) {
  std::cerr << "counter_store: " << error.what() << '\n';
  return 2;
}
