// What a rollout of many holders costs the lease store, and for how long a shard has no holder. It
// runs the simulator of tests/components/ownership, so all times are virtual, and a seed repeats a
// run.
//
//     bench_holders postgres|kubernetes [NAME=NUMBER...]
//
// The names and their defaults are at the top of main(). 1,000 members with 2^16 shards take 12
// GiB.
#include <cstdio>
#include <iostream>
#include <map>
#include <string>

#include "ownership/large_group.hpp"

using namespace lifering_test::holders;

namespace {

double in_seconds(duration time) {
  return std::chrono::duration<double>(time).count();
}

void report(const char* phase, const simulator& world, const large_group& group, duration time) {
  const server_load& load = world.stores[0].load;
  const auto rate = [&](std::uint64_t count) { return double(count) / in_seconds(time); };
  std::printf("%s: %.0f requests, %.0f lists and %.1f MB a second; the store is %.0f %% busy\n",
              phase, rate(load.requests), rate(load.lists), rate(load.listed_bytes) / 1e6,
              100 * in_seconds(load.busy) / in_seconds(time));
  std::printf(
      "  no holder for %.2f s; requests waited %.2f s and took %d hops at most; %zu failed\n",
      in_seconds(group.longest_gap()), in_seconds(world.clients.longest_wait),
      world.clients.most_hops, world.clients.errors.size());
}

}  // namespace

int main(int argc, char** argv) try {
  std::map<std::string, int> given{
      {"members", 300},   {"shard_bits", 14},
      {"rollout", 600},    // The seconds in which all members would be replaced.
      {"seconds", 60},     // For how much of that the simulation runs.
      {"batch", 1},        // How many members are replaced at one moment.
      {"requests", 2000},  // In a second, for as many tenants, each at a random member.
      {"seed", 1}};
  const std::map<std::string, server_cost> servers{{"postgres", postgres_cost},
                                                   {"kubernetes", kubernetes_cost}};
  const server_cost cost = servers.at(argc > 1 ? argv[1] : "");
  for (int i = 2; i < argc; ++i) {
    const std::string word = argv[i];
    given.at(word.substr(0, word.find('='))) = std::stoi(word.substr(word.find('=') + 1));
  }

  simulator world(static_cast<std::uint64_t>(given["seed"]));
  // A store without a cost would serve far more listings during the start than a real one.
  world.stores[0].cost = cost;
  large_group group(world, given["members"],
                    {.shard_bits = static_cast<unsigned>(given["shard_bits"])});
  world.start_clients(simulator::numbered("tenant-", given["requests"]), 1s);
  group.run_for(4s);
  report("at rest", world, group, 4s);

  group.run_until_idle();
  const duration began = world.now();
  const duration pause = duration(1s) * given["rollout"] / given["members"];
  const duration end = began + 1s * std::min(given["seconds"], given["rollout"]);
  for (int replaced = 0; replaced < given["members"] && world.now() < end;) {
    group.replace_one();
    if (++replaced % given["batch"] == 0) group.run_for(pause * given["batch"]);
  }
  report("rollout", world, group, world.now() - began);
} catch (const std::out_of_range&) {
  std::cerr << "usage: bench_holders postgres|kubernetes [NAME=NUMBER...]\n";
  return 2;
}
