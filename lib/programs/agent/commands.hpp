// The commands that the agent reads on stdin, and their responses.
#pragma once

#include <lifering/cluster.hpp>
#include <string>
#include <string_view>

#include "common/json.hpp"

using programs::json;

/// What the agent has to do after a command.
enum class next_step { keep_running, leave, quit };

/// Runs the command in `line`, and sets `response`. The exception is `leave`, which the caller has
/// to run and respond to.
next_step run_command(lifering::cluster& cluster, std::string_view line, json& response);

/// Formats the response to a command as one line. If the command had an id, that is the first
/// field.
std::string response_line(std::string_view id, const json& response);
