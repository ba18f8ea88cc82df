// Exact checks of the events that agents reported about each other.
#pragma once

#include <chrono>
#include <string>

#include "support/agent.hpp"

namespace lifering_test {

/// Checks that every other agent reported exactly these events about a member, apart from
/// suspicions. Waits for them first, since a view shows a change before its event comes.
void check_stories(const agents& all, const std::string& about, const agent::words& story);

/// Checks that, apart from the named members, each agent reported one `joined` for every other
/// agent and nothing else. Includes check_selves().
void check_nothing_else(const agents& all, const agent::words& but = {});

/// As check_nothing_else(), but `updated` events are allowed.
void check_updates_alone(const agents& all, const agent::words& but = {});

/// Waits until every other agent has reported that many changes of a member.
void await_changes(const agents& by, const std::string& about, std::size_t count);

/// Checks that no agent reported itself as failed or left.
void check_selves(const agents& all);

/// Sleeps: for the length of a fault, or to show that an event doesn't come.
void let_pass(std::chrono::milliseconds time);

}  // namespace lifering_test
