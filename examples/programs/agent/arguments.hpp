// The command line of lifering-agent.
#pragma once

#include <lifering/keyring.hpp>
#include <lifering/options.hpp>
#include <optional>
#include <span>
#include <string>
#include <variant>
#include <vector>

/// What to run. `options.keys` is set, so that keys can be given at run time too.
struct arguments {
  lifering::options options;
  std::vector<std::string> seeds;
  bool quit_on_eof = false;
  bool logs_json = false;
  std::string missing_secret;  ///< A key or token file that the platform hasn't delivered yet.
  std::optional<lifering::encryption_mode>
      encryption;  ///< The value of --encryption, already set in the keyring.
};

/// Text to print instead of running.
struct help_text {
  std::string text;
};

/// Why nothing can be run, in one message.
struct usage_error {
  std::string explanation;
};

/// Reads the words after the program's name, and checks all that can be checked before the start.
std::variant<arguments, help_text, usage_error> read_arguments(std::span<const char* const> words);
