// Exact checks of the events that agents reported about each other.
#pragma once

#include <chrono>
#include <string>

#include "support/processes/agent.hpp"

namespace lifering_test {

/// Checks that every other agent reported exactly these events about a member, apart from
/// suspicions. Waits for them first, since a view shows a change before its event comes.
void check_events(const agents& all, const std::string& about, const agent::words& events);

/// Checks that, apart from the named members, each agent reported one `joined` for every other
/// agent and nothing else. Includes check_no_self_removal().
void check_only_joins(const agents& all, const agent::words& excluded = {});

/// As check_only_joins(), but `updated` events are allowed.
void check_only_joins_and_updates(const agents& all, const agent::words& excluded = {});

/// Waits until every other agent has reported that many changes of a member.
void await_changes(const agents& by, const std::string& about, std::size_t count);

/// Checks that no agent reported itself as failed or left.
void check_no_self_removal(const agents& all);

/// Sleeps: for the length of a fault, or to show that an event doesn't come.
void sleep_for(std::chrono::milliseconds time);

}  // namespace lifering_test
