// The commands that the agent reads on stdin, and their answers.
#pragma once

#include <lifering/cluster.hpp>
#include <string>
#include <string_view>

#include "common/json.hpp"

using programs::json;

/// What the agent has to do after a command.
enum class next_step { go_on, leave, quit };

/// Runs the command in `line`, and sets `answer`. The exception is `leave`, which the caller has to
/// carry out and answer.
next_step run_command(lifering::cluster& cluster, std::string_view line, json& answer);

/// Formats the answer to a command as one line. If the command had an id, that is the first field.
std::string answer_line(std::string_view id, const json& answer);
