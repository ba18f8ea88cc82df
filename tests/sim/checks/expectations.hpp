// Checks the expectations of a scenario.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "sim/checks/disagreement.hpp"
#include "sim/checks/run_history.hpp"
#include "sim/checks/tally.hpp"
#include "sim/checks/views.hpp"
#include "sim/language/scenario.hpp"
#include "sim/world/cluster.hpp"
#include "sim/world/traffic.hpp"

namespace lifering::sim {

struct expectation_result {
  int line = 0;
  std::string text;  ///< The expectation, as the scenario language writes it.
  bool met = false;
  std::string detail;  ///< What was seen instead, or how well it was met.
};

/// The data of a run against which expectations are checked.
struct run_data {
  cluster& world;
  const views& from_events;
  run_history& history;
  const disagreement& rings;
  const traffic& sent;
  const tally& counted;
};

class expectations final : public observer {
 public:
  /// Schedules the checks. `disturbances` are the times at which something changes, ascending.
  expectations(const scenario& from, run_data run, std::vector<base::duration> disturbances);

  /// To be called once, at the end of the run.
  std::vector<expectation_result> conclude();

  void on_started(member_id which) override;
  void on_step(member_id at, const swim::packet* received) override;

 private:
  using item_id = std::size_t;
  struct snapshot {
    double disagreement = 0;
    traffic::totals sent;
    std::uint64_t on_links = 0;
    std::uint64_t probes = 0;
    std::uint64_t tcp_probes = 0;
    std::vector<std::uint64_t> versions;  // By member_id.
  };

  expectation_result evaluate(item_id which);
  expectation_result evaluate_agreement(const expectation& item) const;
  expectation_result evaluate_absence(const expectation& item) const;
  expectation_result evaluate_failures(const expectation& item) const;
  expectation_result evaluate_amount(item_id which) const;
  expectation_result evaluate_events(const expectation& item) const;
  expectation_result evaluate_deliveries(item_id which) const;
  expectation_result evaluate_isolation(const expectation& item) const;

  void evaluate_now(item_id which);
  std::string missing(const expectation& item, member_id at, member_id target) const;
  snapshot take_snapshot() const;
  bool counts_view_of(member_id which, time_point since) const;

  const scenario& scenario_;
  run_data run_;
  std::vector<base::duration> disturbances_;
  std::map<item_id, expectation_result> early_;  // The results that were determined during the run.
  std::map<item_id, snapshot> baselines_;        // The state at the time of `after T`.
  std::map<item_id, std::uint64_t> worst_health_;
  std::vector<time_point> started_;  // By member_id.
};

}  // namespace lifering::sim
