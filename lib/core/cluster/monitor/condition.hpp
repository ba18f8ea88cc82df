// This member's report on its own health, for the operator's commands at any member.
#pragma once

#include <lifering/cluster/message.hpp>
#include <lifering/detail/diagnostics.hpp>

namespace lifering::cluster_detail {

class cluster_driver;

/// Implements extension::condition(). Any thread may call it, and it doesn't block.
member_condition condition_of(cluster_driver& driver);

/// Responds to a query of member_condition::topic.
void respond_with_condition(cluster_driver& driver, const incoming_query& query);

}  // namespace lifering::cluster_detail
