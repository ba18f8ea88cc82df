// The state of the whole cluster, as its members report it when they are asked.
#pragma once

#include <lifering/cluster.hpp>
#include <string>
#include <vector>

namespace lifering::control {

struct cluster_status {
  lifering::connectivity connectivity{};
  member_list members;
  std::uint64_t fingerprint = 0;
  bool has_owners = false;
  std::vector<std::string> silent;     ///< Present, but did not answer.
  std::vector<std::string> differing;  ///< Have another ring or other members than we have.
  std::vector<std::string> failed;
  std::vector<std::string> unsettled;  ///< See services_are_settled().

  /// One clause for each thing that is wrong. Empty: the cluster is well.
  std::vector<std::string> problems() const;
};

/// Whether each reported service is available, and has followed the member's phase.
bool services_are_settled(const cluster& member);

/// Asks all members. While they differ it asks again, for as long as a change takes to spread.
cluster_status survey(cluster& asker);

}  // namespace lifering::control
