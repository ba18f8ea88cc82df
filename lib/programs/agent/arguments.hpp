// The command line of lifering-agent.
#pragma once

#include <optional>
#include <span>

#include "common/member_flags.hpp"

/// What to run. `options.keys` is never null, so that keys can be added at run time too.
struct arguments : programs::member_settings {
  bool quit_on_eof = false;
};

/// Reads the words after the program's name, and checks all that can be checked before the start.
/// Returns nothing if it has printed the help or the version. Throws programs::usage_error.
std::optional<arguments> read_arguments(std::span<const char* const> words);
