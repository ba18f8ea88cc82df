// A survey asks other members for their condition and their view of the cluster. It only collects
// the answers; judge() in verdict.hpp decides what is healthy.
#pragma once

#include <lifering/cluster.hpp>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

namespace lifering::control {

/// Which failed members count as absent, that is, are still expected back and so make the cluster
/// unhealthy.
enum class absence_rule {
  recently_failed,  ///< Members that have failed recently.
  /// All failed members for which no new member has joined, however long ago they failed. This
  /// stricter rule is used before steps that can't be undone, such as a key rotation.
  not_replaced,
};

/// One member's answer to a survey. It is sent as lines of text, in the order of the fields, and is
/// truncated to fit into a datagram.
struct survey_answer {
  std::string view_checksum;  ///< A checksum of the member's list of members.
  std::string flags;          ///< Any of the three flag characters below.
  /// The failed and left members that the answering member still expects back, each as its
  /// absent_member_id(), separated by spaces.
  std::string absent_ids;
  /// Whether the answering member reaches the member that follows it in the order of names: "udp
  /// tcp", with a dash in place of each protocol that fails.
  std::string next_member_reach;
  std::string balancer_status;    ///< What its balancer reports, if it has one.
  std::string component_reports;  ///< The status texts of its components.

  /// A component of the member is still moving data, or can't serve requests.
  static constexpr char rebalancing_flag = '!';
  /// A component of the member works only in a reduced way.
  static constexpr char degraded_flag = '?';
  static constexpr char no_descriptors_flag = '#';  ///< The member can't open a file descriptor.
};

/// A network path on which `protocol` doesn't get through, although both members answer queries.
struct blocked_path {
  std::string from;
  std::string to;
  std::string protocol{};  ///< "UDP", "TCP" or "all traffic".
};

/// The results of one survey.
struct survey {
  member_list members;  ///< Our member list at the time of the last answer.
  std::map<std::string, survey_answer> answers;
  std::set<std::string> silent;     ///< The members that did not answer.
  std::set<std::string> differing;  ///< The members whose ring or member list differs from ours.
  bool is_changing = false;         ///< Our ring or member list changed during the survey.
  std::optional<blocked_path> blocked;
  /// What the members' load balancers are doing, as sentences for the operator.
  std::vector<std::string> balancers;
  std::string join_problem;  ///< If this member is alone, why its last join failed.
};

/// How much a survey asks of each member. The value is the payload of the query.
namespace survey_depth {
/// Each member reports its health, a checksum of its member list, and every failed member that no
/// new member has replaced, however old the failure. No network path is tested.
inline constexpr char with_all_absent[] = "any";
/// Each member reports its health, a checksum of its member list, recent failures, and the status
/// of its load balancer. It also tests UDP and TCP to its successor in the sorted member list.
inline constexpr char full[] = "full";
/// Like `full`, but a path that has worked within the last ten seconds is not tried again.
inline constexpr char routine[] = "routine";
}  // namespace survey_depth

/// Asks the named members, or all if `names` is empty, about their health. Rings and member lists
/// differ briefly after every change. So a member that disagrees with us is asked again, until it
/// agrees or a change would have had time to spread.
survey take_survey(cluster& local, const member_names& names, const std::string& depth);

/// Asks the member `path.from` to test UDP and TCP to `path.to` once more. If that fails, returns
/// the path with the failing protocol filled in.
std::optional<blocked_path> confirm_blocked(cluster& local, blocked_path path);

/// Describes this member's own health, in the form of an answer to a health query. Only `flags` and
/// `component_reports` are filled in.
survey_answer own_condition(const cluster& member);

/// Whether every component of this member can serve requests, and has finished moving its data
/// after the latest drain or return to serving.
bool components_are_stable(const cluster& member);

/// The members that have failed or left and are still expected back, since no new member has
/// replaced them. The failed ones come first.
std::vector<member> absent_members(const cluster& local, absence_rule counted);

/// A short hash of the name of a member that has failed or left. Answers to a survey carry it in
/// place of the name, which could be too long for a datagram.
std::string absent_member_id(const member& gone);

}  // namespace lifering::control
