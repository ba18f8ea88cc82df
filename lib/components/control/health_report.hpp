// Whether the cluster and each of its members are healthy, and why not. evaluate_health() alone
// decides that. `lifering status`, `lifering why`, the page and the metrics only show its result.
#pragma once

#include <chrono>
#include <map>
#include <string>
#include <vector>

#include "control/health_query.hpp"
#include "internal/diagnostics.hpp"

namespace lifering::control {

/// One reason why the cluster is unhealthy.
struct fault {
  /// An identifier such as "degraded". examples/guide/control-api.md lists them all.
  std::string cause;
  member_names members;  ///< The members that are unhealthy for this reason, if any.
  std::string text;      ///< A description, such as `"a" has failed`.
};

/// Something that needs attention, but is no fault, so that a rollout can deliver the fix.
struct warning {
  std::string headline;  ///< A short sentence.
  std::string text;      ///< A clause with the details.
};

/// The health of the cluster. The cluster is healthy if there is no fault, and a member is healthy
/// if no fault names it.
struct health_report {
  std::vector<fault> faults;  ///< Likely causes come before their effects.
  /// For each unhealthy member, the cause of its first fault.
  std::map<std::string, std::string> unhealthy;
  std::string headline;  ///< The overall result in a few words.
  /// Sentences that list all faults, followed by notes for the operator.
  std::string summary;

  /// The members whose health was evaluated.
  member_list members;
  /// The members that have not reported their health, although that is not a fault: they were not
  /// queried, have joined or restarted since, or have a version that can't report it.
  member_names unheard;
  member_names left;        ///< The members that have left recently and have not been replaced.
  std::string fingerprint;  ///< The checksum of the ring.
  /// The failed members that have not been replaced, but are no fault: they had no keys, or failed
  /// more than `protocol.missing_time` ago.
  member_names lost;
  member_names below_quorum;  ///< The members that don't serve because they lack their quorum.
  /// The members that would lose their quorum if one more member stopped.
  member_names at_quorum;
  /// The members whose handoff maps would be full if one more member stopped.
  member_names lacking_room;
  /// The members that can't stop without taking another one below its quorum, or filling it.
  member_names indispensable;
  member_names moving;  ///< The members that move data, for too short a time to be a fault.
  /// What the present members report about themselves, by name.
  std::map<std::string, member_condition> conditions;
  std::vector<std::string> advice;  ///< Suggestions for the operator. They are not faults.
  std::vector<warning> warnings;    ///< The most urgent one comes first.

  /// The members that have a fault with that cause.
  member_names members_with(std::string_view cause) const;
};

/// Decides which faults there are, from this member's current state and its peers' responses to a
/// health query. `members` is the health query's member list or a later one. Sends nothing, and
/// takes time linear in the number of members.
health_report evaluate_health(cluster& local, const health_query_result& results,
                              const member_list& members,
                              absence_rule counted = absence_rule::recently_failed);

/// What happens if the member `name` stops, as a clause. Empty unless it is indispensable.
std::string warning_before_stop(const health_report& health, const std::string& name);

/// What the operator of an isolated member should do, in sentences without the final period.
std::string advice_when_isolated(const std::string& own_name, const member_list& members);

}  // namespace lifering::control
