// One run of one scenario with one seed.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "sim/checks/checkers.hpp"
#include "sim/checks/disagreement.hpp"
#include "sim/checks/expectations.hpp"
#include "sim/checks/guarantees.hpp"
#include "sim/checks/run_history.hpp"
#include "sim/checks/tally.hpp"
#include "sim/checks/views.hpp"
#include "sim/language/scenario.hpp"
#include "sim/world/cluster.hpp"
#include "sim/world/traffic.hpp"

namespace lifering::sim {

/// The result of a run. The durations in seconds are only for display.
struct result {
  std::string scenario;
  std::uint64_t seed = 0;
  std::vector<std::string> masked;  ///< Faults that were drawn, but left out.
  double virtual_s = 0;
  double wall_s = 0;  ///< Set by the caller, which has a real clock.
  bool converged = false;
  std::optional<double> agree_s;
  struct crash {
    member_id member = 0;
    double at_s = 0;
    std::optional<double> first_s;
    std::optional<double> all_s;
  };
  std::vector<crash> crashes;
  std::uint64_t false_failures = 0;
  std::uint64_t false_failure_observers = 0;
  std::map<std::string, std::uint64_t> events;
  std::uint64_t max_fingerprints = 0;
  distribution ring_versions;
  distribution packets_per_s;
  distribution bytes_per_s;
  std::uint64_t largest_datagram = 0;
  double disagreement_s = 0;
  std::vector<expectation_result> expectations;
  std::vector<violation> violations;
  std::uint64_t violation_count = 0;

  std::uint64_t trace = 0;
  std::map<std::string, std::uint64_t> counters;  ///< The counters of the run, by name.

  bool passed() const;
};

class simulation {
 public:
  /// `given` is concrete: see drawn_from().
  simulation(const scenario& given, std::uint64_t seed);

  /// Prints a line for each step of the run.
  void print_to(trace::sink lines) { cluster_.trace.print_to(std::move(lines)); }

  result run();

  cluster& of() noexcept { return cluster_; }

 private:
  void begin();
  void start(member_id which, bool moved = false, misconfiguration misconfig = {});
  void perform(const scenario_action& what);
  void perform_on(const scenario_action& what, member_id which);
  void force_leave(const member_set& by, member_id which);
  void cut(const scenario_action& what);
  void set_loss(const scenario_action& what, member_id which);
  std::vector<base::duration> disturbances() const;
  result report();

  const scenario& scenario_;
  std::uint64_t seed_;
  cluster cluster_;
  views views_;
  run_history history_;
  checkers checkers_;
  disagreement disagreement_;
  traffic traffic_;
  tally tally_;
  guarantees guarantees_;
  expectations expectations_;
  std::vector<std::uint32_t> loss_changes_;  // By member_id: which change of its loss was the last.
};

}  // namespace lifering::sim
