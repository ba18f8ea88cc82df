// The commands that the agent reads on stdin.
#pragma once

#include <lifering/cluster.hpp>
#include <lifering/keyring.hpp>
#include <string>
#include <string_view>

/// What to do after a command.
enum class next_step { go_on, leave, quit };

/// Answers one command with one line, which is appended to `answers`. The answer to `leave` is left
/// to the caller.
next_step run_command(lifering::cluster& cluster, lifering::keyring& keys, std::string_view line,
                      std::string& answers);
