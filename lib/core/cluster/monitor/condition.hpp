// This member's report on its own health, for the operator's commands at any member.
#pragma once

#include <chrono>
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/message.hpp>
#include <map>
#include <optional>
#include <string>

#include "base/time.hpp"
#include "cluster/lifecycle/readiness.hpp"
#include "internal/component.hpp"

namespace lifering::cluster_detail {

/// The state of a member, from which its condition is computed.
struct condition_inputs {
  member_phase phase;
  lifecycle_status lifecycle;
  std::string routing_faults;  ///< See routed_calls::describe_faults().
  std::map<std::string, component_report> components;
  bool has_overdue_component;  ///< See components::is_any_overdue().
  std::optional<std::chrono::seconds> flap_damping_left;
  /// For how long a listener or a callback of the application has been running.
  base::duration time_in_call;
  const options& settings;
};

/// The member's encryption mode, or nothing if it has no encryption key.
std::optional<encryption_mode> encryption_of(const options& settings);

/// Also tests whether the process has run out of file descriptors. Doesn't block.
member_condition condition_of(const condition_inputs& inputs);

/// Responds to a query of member_condition::topic, and truncates the text if it doesn't fit.
void respond_with_condition(member_condition condition, const incoming_query& query);

}  // namespace lifering::cluster_detail
