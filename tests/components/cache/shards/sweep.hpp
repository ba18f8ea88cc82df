// Runs simulator scenarios with many seeds.
#pragma once

#include <algorithm>

#include "simulator.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/assertions/seed_range.hpp"

namespace lifering_test {

/// While this exists, groups of more than two nodes follow the rules of large groups.
struct large_group_rules {
  large_group_rules() { shard_simulator::max_small_group = 2; }
  ~large_group_rules() { shard_simulator::max_small_group = shard_simulator::host_count; }
};

/// While this exists, hosts differ in their clock rates and leases.
struct differing_hosts {
  differing_hosts() { shard_simulator::hosts_differ = true; }
  ~differing_hosts() { shard_simulator::hosts_differ = false; }
};

inline void sweep(std::uint64_t first, std::uint64_t runs,
                  std::initializer_list<void (*)(std::uint64_t)> kinds) {
  if (is_sanitized) runs = 1 + runs / 200;
  const differing_hosts variety;
  for (const std::uint64_t seed : seed_range(first, runs)) {
    INFO("LIFERING_SEED=" << seed);
    for (const auto run : kinds) {
      INFO("kind of run: " << std::ranges::find(kinds, run) - kinds.begin());
      CHECK_NOTHROW(run(seed));
      INFO("by the rules of large groups");
      const large_group_rules rules;
      CHECK_NOTHROW(run(seed));
    }
  }
}

}  // namespace lifering_test
