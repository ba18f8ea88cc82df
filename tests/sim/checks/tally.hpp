// Counts faults and protocol events, so that a sweep can show that its runs have exercised them.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "sim/world/cluster.hpp"
#include "sim/world/observer.hpp"
#include "swim/values/stats.hpp"

namespace lifering::sim {

using counts = std::map<std::string, std::uint64_t>;

class tally final : public observer {
 public:
  explicit tally(cluster& of) : cluster_(of) {}

  /// Counts something that a scenario did.
  void add(const std::string& what, std::uint64_t times = 1) { done_[what] += times; }

  /// All counts by name: the scenario's actions, the network's counters, and the counters of all
  /// members, including those that have stopped.
  counts all() const;

  void on_stopping(member_id which) override;

 private:
  cluster& cluster_;
  counts done_;
  counts machines_;
};

}  // namespace lifering::sim
