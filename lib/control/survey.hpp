// Asks other members how they are. A survey only collects evidence; verdict.hpp judges it.
#pragma once

#include <lifering/cluster.hpp>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace lifering::control {

/// Which failed members count.
enum class absence {
  recent,  ///< Those that have failed recently.
  any,     ///< All that were not replaced. This is for steps that can't be undone.
};

/// What a member says about itself. It travels as lines of text, in the order of the fields, and is
/// cut off where a datagram ends.
struct member_answer {
  std::string view;     ///< A checksum of its list of members.
  std::string marks;    ///< Any of the three below.
  std::string missing;  ///< A missing_mark() for each member that it misses, between spaces.
  std::string reach;    ///< As for topic::reach, about the member after it.
  std::string balancer;
  std::string services;  ///< The reports of its components.

  static constexpr char unsettled = '!';  ///< services_are_settled() is false.
  static constexpr char degraded = '?';   ///< See service_report::degraded.
  static constexpr char exhausted = '#';  ///< Its process can't open a file descriptor.
};

/// A path between two members that answer queries, on which `protocol` doesn't get through.
struct blocked_path {
  std::string from;
  std::string to;
  std::string protocol{};
};

struct survey {
  member_list members;  ///< Our list when the last answer came.
  std::map<std::string, member_answer> answers;
  member_names silent;
  member_names differing;    ///< Their ring or their list of members differs from ours.
  bool is_changing = false;  ///< Our own ring or list has changed during the survey.
  std::optional<blocked_path> blocked;
  std::vector<std::string> balancer;  ///< What the balancers have to tell, as sentences.
  std::string join_problem;           ///< If we are alone, what a seed last answered.
};

/// The payload of a survey's question.
namespace depth {
/// Only views and conditions, with the members that are missing by absence::any.
inline constexpr char any_absence[] = "any";
/// Each member also asks its balancer, and tries UDP and TCP to the member after it.
inline constexpr char full[] = "full";
/// The same, but a path that has worked within the last ten seconds is not tried again.
inline constexpr char routine[] = "routine";
}  // namespace depth

/// Asks the named members, or all if there are no names. Views differ for a moment after every
/// change, so those that differ are asked again until a change has had enough time to spread.
survey take_survey(cluster& asker, const member_names& names, const std::string& how_deep);

/// Tries a path once more. Returns it with its protocol if it is blocked.
std::optional<blocked_path> confirm_blocked(cluster& asker, blocked_path path);

/// The fields `marks` and `services` of this member's answer.
member_answer own_condition(const cluster& member);

/// Whether every component of this member can serve requests, and has finished moving its data
/// after the latest drain or return to serving.
bool services_are_settled(const cluster& member);

/// The failed and left members that this member misses, the failed ones first.
std::vector<member> absent_members(const cluster& of, absence counted);

/// How an answer names a missing member. The name itself could be too long.
std::string missing_mark(const member& gone);

}  // namespace lifering::control
