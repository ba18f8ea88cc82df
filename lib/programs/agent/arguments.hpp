// The command line of lifering-agent.
#pragma once

#include <optional>
#include <span>

#include "common/member_flags.hpp"

/// The agent's settings. `options.keyring` is never null, so that encryption keys can be added
/// while the agent runs.
struct arguments : programs::member_settings {
  bool quit_on_eof = false;
  programs::loaded_settings file;
};

/// Reads the words after the program's name, and checks all that can be checked before the start.
/// Returns nothing if it has printed the help or the version. Throws programs::usage_error.
std::optional<arguments> read_arguments(std::span<const char* const> words);
