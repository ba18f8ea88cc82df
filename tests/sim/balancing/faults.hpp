// Fault cases in which a balancer could do harm. The requirement is that the busiest member's load
// is at most 1.15 times as high as with the ring alone, at the 95th percentile of all seconds.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "sim/balancing/balanced_cluster.hpp"

namespace lifering::sim {

struct fault_case {
  const char* name;
  int tenants_per_member;
  double skew;
  int quiet_seconds;  ///< Seconds before the first `act`, which are not measured.
  int seconds;
  void (*act)(balanced_cluster& simulation, member_id members,
              int second);  ///< Called in every second.
  int cold_seconds = 0;
  bool drifts = false;
};

std::span<const fault_case> fault_cases();

struct fault_case_figures {
  double p95 = 0;            ///< The 95th percentile of the busiest member's load over the mean.
  double worst = 0;          ///< The busiest member's load over the mean in the worst second.
  double tenants_moved = 0;  ///< How often a tenant has moved, in the mean.
};

/// Without `options` there is no balancer.
fault_case_figures run_fault_case(const fault_case& kind, member_id members, std::uint64_t seed,
                                  const std::optional<balancer_options>& options);

double quantile(std::vector<double> values, double fraction);

}  // namespace lifering::sim
