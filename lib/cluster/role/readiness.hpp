// The one rule for whether this member should get requests; see cluster::readiness().
#pragma once

#include <chrono>
#include <cstddef>
#include <lifering/cluster.hpp>
#include <optional>
#include <string>

#include "base/text.hpp"

namespace lifering::cluster_detail {

/// A protocol that is further behind its schedule than this counts as stuck.
inline constexpr std::chrono::seconds protocol_lag_max{3};

/// What the rule depends on, as it is published.
struct situation {
  bool is_stuck = false;
  bool is_running = false;
  std::optional<member_phase> phase{};  ///< Ours, unless we are out of the cluster.
  std::size_t members = 0;
  lifering::connectivity connectivity = connectivity::alone;
  bool awaits_seeds = false;
  std::error_code refusal{};  ///< See own_role::note_refusal().
  bool misses_failed_members = false;
  member_names unavailable_services{};
  bool holds_lease = false;  ///< See service_report::holds_lease.
};

/// Completes "this member is ..." with the reason why its view of the cluster can't be trusted, or
/// returns an empty string. A member that must not serve alone doesn't trust its view while it is
/// isolated, and `distrusts_isolation` asks for that anyway.
inline std::string reason_out_of_touch(const situation& now, const options& given,
                                       bool distrusts_isolation) {
  const bool may_serve_alone = given.serve_alone || now.holds_lease;
  if (now.is_stuck) return "stuck: its protocol makes no progress";
  if (!now.is_running) return "not running";
  if (!now.phase) return "out of the cluster";
  if (now.connectivity == connectivity::refused) return "refused";
  if (now.connectivity == connectivity::isolated && (distrusts_isolation || !may_serve_alone))
    return "isolated";
  if (now.connectivity != connectivity::alone) return {};
  if (now.refusal) return "turned away by its seeds: " + now.refusal.message();
  // A member whose peers have all failed may be the one that is cut off, while the others go on
  // serving its keys. It waits for them for as long as they count as missing.
  return !may_serve_alone && now.misses_failed_members ? "alone" : "";
}

inline readiness readiness_in(const situation& now, const options& given) {
  const auto not_ready = [](const std::string& reason) {
    return readiness{false, "this member is " + reason};
  };
  if (const auto reason = reason_out_of_touch(now, given, false); !reason.empty())
    return not_ready(reason);
  if (now.awaits_seeds && now.connectivity == connectivity::alone)
    return not_ready("joining: no seed has answered yet");
  if (!now.unavailable_services.empty()) {
    return not_ready("not able to serve requests: it waits for " +
                     base::name_list(now.unavailable_services));
  }
  if (now.phase == member_phase::joining && now.members < given.bootstrap_expect)
    return not_ready("joining: fewer members are present than bootstrap_expect");
  if (now.phase != member_phase::serving) return not_ready(std::string(to_string(*now.phase)));
  return {.ready = true};
}

}  // namespace lifering::cluster_detail
