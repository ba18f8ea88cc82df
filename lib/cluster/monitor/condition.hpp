// What this member says about its own health, to the operator's commands at any member.
#pragma once

#include <lifering/cluster/message.hpp>
#include <lifering/detail/diagnostics.hpp>

namespace lifering::cluster_detail {

class engine;

/// Implements extension::condition(). Any thread may call it, and it doesn't block.
member_condition condition_of(engine& impl);

/// Answers a query of member_condition::topic.
void answer_condition(engine& impl, const incoming_query& query);

}  // namespace lifering::cluster_detail
