// The commands that the agent reads on stdin.
#pragma once

#include <lifering/cluster.hpp>
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <string_view>

#include "json.hpp"

/// What to do after a command.
enum class next_step { go_on, leave, quit };

/// Runs the command in `line`, and sets `answer`. The exception is `leave`, which the caller has to
/// carry out and answer.
next_step run_command(lifering::cluster& cluster, lifering::keyring& keys, std::string_view line,
                      json& answer);
