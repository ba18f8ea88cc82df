// A group of any size in the simulator, whose members are replaced in a rollout. It watches all
// shards, where the simulator samples a few keys. For large_group_test.cpp and bench_holders.
#pragma once

#include <algorithm>
#include <span>
#include <string>
#include <vector>

#include "ownership/simulator.hpp"

namespace lifering_test::holders {

/// Servers with four cores: a quarter of the CPU time that PostgreSQL 15, and kube-apiserver
/// 1.34 with its etcd, took for lists of 100 to 1,000 records.
inline constexpr server_cost postgres_cost{25us, 175ns, 350ns};
inline constexpr server_cost kubernetes_cost{875us, 8us, 7us};

class large_group {
 public:
  /// Starts the members within a second, and runs until they hold all shards and are idle.
  large_group(simulator& world, int size, const member_options& options)
      : world_(world), options_(options), held_at_(std::size_t{1} << options.shard_bits) {
    for (int i = 0; i < size; ++i) {
      old_.push_back(&start());
      world.run_for(duration(1s) / size);
    }
    world.random.shuffle(std::span(old_));
    world.settle();
    run_until_idle();
  }

  /// Starts a member with a name like that of a pod.
  simulator::process& start() {
    return world_.start("shop-7d9f8b6c54-" + std::to_string(10000 + started_++), options_);
  }

  /// Lets one of the first members leave, in random order, and starts another at the same moment.
  void replace_one() {
    world_.leave(*old_.at(replaced_++));
    start();
  }

  void run_for(duration time) {
    for (const duration end = world_.now() + time; world_.now() < end;) {
      world_.run_for(std::min<duration>(10ms, end - world_.now()));
      for (const simulator::process* each : world_.running()) {
        if (world_.clock_of(*each) < each->shards.lease_end())
          each->shards.held().for_each([this](shard_id id) { held_at_[id] = world_.now(); });
      }
      longest_gap_ = std::max(longest_gap_, world_.now() - std::ranges::min(held_at_));
    }
  }

  /// Runs until no member lists the store, and then resets the load, gap and client statistics.
  void run_until_idle() {
    server_load& load = world_.stores[0].load;
    world_.run_until(
        [&] {
          load = {};
          world_.run_for(options_.lease / 2);
          return load.lists == 0;
        },
        2min);
    load = {};
    world_.clients = {};
    std::ranges::fill(held_at_, world_.now());
    longest_gap_ = {};
  }

  /// The longest time for which no member with a lease held some shard, in steps of 10 ms.
  duration longest_gap() const { return longest_gap_; }

 private:
  simulator& world_;
  const member_options options_;
  std::vector<simulator::process*> old_;
  int started_ = 0;
  std::size_t replaced_ = 0;
  std::vector<duration> held_at_;
  duration longest_gap_{};
};

}  // namespace lifering_test::holders
