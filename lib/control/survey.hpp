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

/// Which failed members are counted as absent.
enum class absence_rule {
  recently_failed,  ///< Members that have failed recently.
  /// All failed members that have not been replaced, however long ago they failed. This is for
  /// steps that can't be undone.
  not_replaced,
};

/// One member's answer to a survey. It is sent as lines of text, in the order of the fields, and is
/// truncated to fit into a datagram.
struct survey_answer {
  std::string view_checksum;  ///< A checksum of the member's list of members.
  std::string flags;          ///< Any of the three flag characters below.
  /// The absent_member_id() of each member that it counts as absent, separated by spaces.
  std::string absent_ids;
  /// Whether it reaches the next member by name, in the form of an answer to topic::reach.
  std::string next_member_reach;
  std::string balancer_status;    ///< What its balancer reports, if it has one.
  std::string component_reports;  ///< The status texts of its components.

  static constexpr char rebalancing_flag = '!';     ///< components_are_stable() is false.
  static constexpr char degraded_flag = '?';        ///< See component_report::degraded.
  static constexpr char no_descriptors_flag = '#';  ///< The member can't open a file descriptor.
};

/// A network path on which `protocol` doesn't get through, although both members answer queries.
struct blocked_path {
  std::string from;
  std::string to;
  std::string protocol{};
};

/// The results of one survey.
struct survey {
  member_list members;  ///< Our member list at the time of the last answer.
  std::map<std::string, survey_answer> answers;
  std::set<std::string> silent;     ///< The members that did not answer.
  std::set<std::string> differing;  ///< The members whose ring or member list differs from ours.
  bool is_changing = false;         ///< Our ring or member list changed during the survey.
  std::optional<blocked_path> blocked;
  std::vector<std::string> balancers;  ///< The status of the balancers, as sentences.
  std::string join_problem;            ///< If this member is alone, why its last join failed.
};

/// How much a survey asks of each member. The value is the payload of the query.
namespace survey_depth {
/// Each member reports only its view, its condition, and all failed members that have not been
/// replaced.
inline constexpr char with_all_absent[] = "any";
/// Each member also asks its balancer, and tries UDP and TCP to the next member by name.
inline constexpr char full[] = "full";
/// Like `full`, but a path that has worked within the last ten seconds is not tried again.
inline constexpr char routine[] = "routine";
}  // namespace survey_depth

/// Surveys the named members, or all members if `names` is empty. Views differ for a moment after
/// every change, so members whose view differs are asked again until a change has had enough time
/// to spread.
survey take_survey(cluster& local, const member_names& names, const std::string& depth);

/// Tries a path once more. If it is blocked, returns the path with the failing protocol filled in.
std::optional<blocked_path> confirm_blocked(cluster& local, blocked_path path);

/// This member's answer to a survey, with only `flags` and `component_reports` filled in.
survey_answer own_condition(const cluster& member);

/// Whether every component of this member can serve requests, and has finished moving its data
/// after the latest drain or return to serving.
bool components_are_stable(const cluster& member);

/// The failed and left members that this member counts as absent, the failed ones first.
std::vector<member> absent_members(const cluster& local, absence_rule counted);

/// A short hash that stands for an absent member in a survey_answer. The name itself could be too
/// long.
std::string absent_member_id(const member& gone);

}  // namespace lifering::control
