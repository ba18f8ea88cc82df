// How the programs read their flags: from the command line, the environment and a file.
//
// A program describes its flags in a table, and calls parse(). The flag `--peers-file` can then be
// given in three ways, of which the first that is used wins:
//
//     --peers-file F  or  --peers-file=F    on the command line
//     LIFERING_PEERS_FILE=F                 in the environment
//     peers-file = "F"                      in the file that --config names
//
// CLI11 parses the command line, and toml11 the file. Both are slow to compile, so no header
// includes them.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/settings_file.hpp"
#include "internal/flags.hpp"

namespace programs {

using lifering::detail::flag, lifering::detail::flag_action, lifering::detail::flag_value,
    lifering::detail::store, lifering::detail::usage_error, lifering::detail::value_kind;

/// Everything that parse() needs to know about a program.
struct syntax {
  std::string_view program;  ///< The program's name in error messages and in --version.
  std::string help{};        ///< What --help prints.

  /// The program's flags. Their actions run in the order of this list, whatever the order on the
  /// command line. --config, --help and --version are built in, and need not be listed.
  std::vector<flag> flags{};

  std::vector<std::string_view> required{};  ///< The names of flags that must be given.
  bool takes_words = false;                  ///< Whether arguments other than flags are allowed.
  bool reads_environment = true;             ///< False: all LIFERING_ variables are ignored.
  bool reads_config_variable = true;         ///< False: LIFERING_CONFIG is ignored.
};

/// The arguments that are neither flags nor their values.
struct operands {
  std::vector<std::string> words;  ///< The operands before `--`, or all if there is no `--`.
  std::vector<std::string> rest;   ///< The operands after `--`, even if they look like flags.
  loaded_settings file;            ///< What --config has supplied.
};

/// Reads `arguments`, which don't include the program's name, and runs the actions of the flags.
/// After --help or --version it prints that text on stdout instead, and returns nothing. Throws
/// usage_error.
std::optional<operands> parse(const syntax& rules, std::span<const char* const> arguments);

/// Formats the flags and their help texts in two columns, followed by a paragraph about the
/// environment and --config. The result is the middle part of a program's --help.
std::string describe(std::span<const flag> flags);

}  // namespace programs
