// Whether the cluster and each of its members are healthy, and why not. judge() alone decides that.
// `lifering status`, `lifering why`, the page and the metrics only show its result.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "control/survey.hpp"

namespace lifering::control {

/// One reason why the cluster is unhealthy.
struct fault {
  std::string cause;     ///< Such as "degraded"; examples/guide/http.md lists them.
  member_names members;  ///< The members that are unhealthy for this reason, if any.
  std::string text;      ///< Such as `"a" has failed`.
};

/// The cluster is healthy if it has no fault, and a member if no fault names it.
struct verdict {
  std::vector<fault> faults;                     ///< Likely causes come before their effects.
  std::map<std::string, std::string> unhealthy;  ///< The cause of each such member's first fault.
  std::string headline;                          ///< A few words.
  std::string summary;  ///< All faults, and then what else an operator should know.

  member_list members;
  member_names left;  ///< The members that have left and are still missed.
  std::string ring;   ///< The name of the default ring.
  std::string fingerprint;
  std::vector<std::string> advice;

  /// The members that have a fault with that cause.
  member_names with(std::string_view cause) const;
};

/// Judges what this member knows now, together with what its peers have said in a survey. `members`
/// is the survey's list or a later one. Sends nothing; the time is linear in the number of members.
verdict judge(cluster& asker, const survey& heard, const member_list& members,
              absence counted = absence::recent);

/// Such as "held down for another 40 s, because it has failed repeatedly".
std::string describe_hold_down(std::chrono::milliseconds remaining);

}  // namespace lifering::control
