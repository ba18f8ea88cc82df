#include "sim/balancing/faults.hpp"

#include <algorithm>

namespace lifering::sim {
namespace {

/// Three tenants for every four members run a job in turn. Each adds `size` times a member's load,
/// for two fifths of a period.
void run_jobs(balanced_cluster& simulation, member_id members, int second, int period,
              double size) {
  const int jobs = static_cast<int>(members) * 3 / 4;
  for (int job = 0; job < jobs; ++job) {
    const int phase = (second + job * period / jobs) % period;
    const std::size_t tenant = simulation.tenants().size() - 1 - static_cast<std::size_t>(job);
    simulation.jump(tenant, phase < period * 2 / 5 ? size : 0);
  }
}

void bursts(balanced_cluster& simulation, member_id members, int second) {
  run_jobs(simulation, members, second, 100, 0.6);
}

void large_bursts(balanced_cluster& simulation, member_id members, int second) {
  run_jobs(simulation, members, second, 60, 1.5);
}

/// Bursts that last just long enough for a member to evacuate.
void long_bursts(balanced_cluster& simulation, member_id members, int second) {
  run_jobs(simulation, members, second, 400, 0.8);
}

void fails_fast(balanced_cluster& simulation, member_id, int) {
  simulation.set_cost(1, 0.05);
}

void port_blocked(balanced_cluster& simulation, member_id, int) {
  simulation.set_cost(1, 0);
}

void nothing(balanced_cluster&, member_id, int) {}

/// One of eight members is restarted every ten seconds, and warms up for ninety.
void rollout(balanced_cluster& simulation, member_id members, int second) {
  for (member_id at = 1; at <= members; ++at) {
    if (static_cast<int>((at - 1) * 80 / members) == second) simulation.restart(at, 90);
  }
}

constexpr fault_case all_fault_cases[] = {
    {"bursts", 300, 0.5, 30, 500, bursts},
    {"large_bursts", 300, 0.5, 30, 300, large_bursts},
    {"long_bursts", 300, 0.5, 30, 1200, long_bursts},
    {"fails_fast", 200, 0.6, 60, 400, fails_fast},
    {"port_blocked", 200, 0.6, 0, 400, port_blocked},
    {"cold_caches", 200, 0.9, 0, 900, nothing, 30},
    {"cold_drift", 200, 0.7, 0, 900, nothing, 30, true},
    {"rollout", 60, 1.3, 90, 200, rollout},
};

}  // namespace

std::span<const fault_case> fault_cases() {
  return all_fault_cases;
}

double quantile(std::vector<double> values, double fraction) {
  std::ranges::sort(values);
  return values[static_cast<std::size_t>(fraction * static_cast<double>(values.size() - 1) + 0.5)];
}

fault_case_figures run_fault_case(const fault_case& kind, member_id members, std::uint64_t seed,
                                  const std::optional<balancer_options>& options) {
  balanced_cluster simulation({.members = members,
                               .tenants = kind.tenants_per_member * static_cast<int>(members),
                               .skew = kind.skew,
                               .drifts = kind.drifts,
                               .seed = seed,
                               .options = options,
                               .cold_seconds = kind.cold_seconds});
  if (kind.quiet_seconds > 0) simulation.run(kind.quiet_seconds);
  const double moved_before = simulation.tenants_moved;
  std::vector<double> peaks;
  for (int second = 0; second < kind.seconds; ++second) {
    kind.act(simulation, members, second);
    peaks.push_back(simulation.run(1).busiest);
  }
  return {quantile(peaks, 0.95), std::ranges::max(peaks), simulation.tenants_moved - moved_before};
}

}  // namespace lifering::sim
