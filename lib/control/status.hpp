// The state of the whole cluster, as its members report it when they are asked.
#pragma once

#include <chrono>
#include <lifering/cluster.hpp>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace lifering::control {

/// Which failed members a survey counts.
enum class absence {
  recent,  ///< Those of extension::missing().
  any,     ///< Those of extension::unreplaced(). This is for steps that can't be undone.
};

struct cluster_status {
  lifering::connectivity connectivity{};
  member_list members;
  std::uint64_t fingerprint = 0;
  bool has_owners = false;
  std::vector<std::string> silent;     ///< Members with a weight that did not answer.
  std::vector<std::string> differing;  ///< Members whose ring or member list differs from ours.
  bool is_changing = false;  ///< Our own ring or member list has changed during the survey.
  /// The members that any member misses (see `absence`), by their state.
  std::vector<std::string> failed;
  std::vector<std::string> left;
  std::map<std::string, std::chrono::milliseconds> held_down;  ///< See extension::hold_downs().
  std::size_t expected = 0;                                    ///< `options::bootstrap_expect`.
  std::vector<std::string> unsettled;  ///< Members for which services_are_settled() is false.
  std::vector<std::string> degraded;   ///< See service_report::degraded.
  std::vector<std::string> exhausted;  ///< Members whose process can't open a file descriptor.

  /// A path on which a member that answers queries cannot be reached by UDP or by TCP.
  struct blocked_path {
    std::string protocol;
    std::string from;
    std::string to;
  };
  std::optional<blocked_path> blocked;

  /// One phrase for each problem, such as `"a" has failed`. Empty if the cluster is well.
  std::vector<std::string> problems() const;
};

/// Such as "held down for another 40 s, because it has failed repeatedly".
std::string describe_hold_down(std::chrono::milliseconds remaining);

/// Whether every service of this member, such as a shards node, can serve requests and has finished
/// moving its data after the latest drain or return to serving.
bool services_are_settled(const cluster& member);

/// Asks all members for their view. Views differ for a moment after every change, so those that
/// differ are asked again until they agree or a change has had enough time to spread.
cluster_status survey(cluster& asker, absence counted = absence::recent);

/// Waits until the rings of all members have the last change of the named member's record. Returns
/// the reason if that doesn't happen in time, and an empty text otherwise.
std::string unconfirmed_change(cluster& asker, const std::string& name,
                               std::chrono::milliseconds timeout);

}  // namespace lifering::control
