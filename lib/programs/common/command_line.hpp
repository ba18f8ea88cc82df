// How the programs read their flags: from the command line, the environment and a file.
//
// A program describes its flags in a table, and calls parse(). The flag `--peers-file` can then be
// given in three ways, of which the first that is used wins:
//
//     --peers-file F  or  --peers-file=F    on the command line
//     LIFERING_PEERS_FILE=F                 in the environment
//     peers-file = "F"                      in the file that --config names
//
// CLI11 does the parsing. It is slow to compile, so only command_line.cpp includes it.
#pragma once

#include <functional>
#include <limits>
#include <optional>
#include <span>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

namespace programs {

/// A mistake in the flags. The program prints what() as one line, and exits with `exit_usage`.
class usage_error : public std::runtime_error {
 public:
  /// What looks like a key is left out of the message, since it may have been given by mistake.
  explicit usage_error(const std::string& message);
};

/// One value of a flag, not yet checked.
struct flag_value {
  std::string text;  ///< Empty for a switch.

  /// Where the value was given, for error messages: `--zone`, `LIFERING_ZONE` or `zone in FILE`.
  std::string source;

  /// Throws the usage_error `SOURCE takes EXPECTED, not "TEXT"`.
  [[noreturn]] void reject(std::string_view expected) const;

  /// The text as a whole number from `min` to `max`. Throws usage_error if it is anything else.
  unsigned number(unsigned min = 0, unsigned max = std::numeric_limits<unsigned>::max()) const;
};

/// Checks a value and stores it. Throws usage_error if the value is wrong.
using flag_action = std::function<void(const flag_value&)>;

/// One row of a program's table of flags.
struct flag {
  std::string_view name;        ///< Without the two dashes.
  std::string_view value_name;  ///< Stands for the value in --help. Empty for a switch.
  std::string_view help;        ///< If it is empty, describe() leaves the flag out.

  /// Called once for each value, or if the switch is on. A flag may be repeated on the command
  /// line, so with an action that assigns, the last value wins.
  flag_action action;

  /// Whether the environment and the file may give a list of values.
  bool is_list = false;
};

/// Actions that store the text unchecked, or note that a switch is on. `to` must outlive parse().
flag_action store(std::string& to);
flag_action store(std::vector<std::string>& to);
flag_action store(bool& to);

/// Everything that parse() needs to know about a program.
struct syntax {
  std::string_view program;  ///< Its name in error messages and in --version.
  std::string help{};        ///< What --help prints.

  /// The actions run in the order of this table, whatever the order on the command line. The flags
  /// --config, --help and --version need no rows.
  std::vector<flag> flags{};

  std::vector<std::string_view> required{};  ///< The names of flags that must be given.
  bool takes_words = false;                  ///< Whether arguments other than flags are allowed.
  bool reads_environment = true;             ///< False: all LIFERING_ variables are ignored.
  bool reads_config_variable = true;         ///< False: LIFERING_CONFIG is ignored.
};

/// The arguments that are neither flags nor their values.
struct operands {
  std::vector<std::string> words;  ///< Those before `--`, or all if there is no `--`.
  std::vector<std::string> rest;   ///< Those after `--`, even if they look like flags.
};

/// Reads `arguments`, which don't include the program's name, and runs the actions of the flags.
/// After --help or --version it prints the answer on stdout instead, and returns nothing. Throws
/// usage_error.
std::optional<operands> parse(const syntax& of, std::span<const char* const> arguments);

/// The flags and their help in two columns, followed by a paragraph about the environment and
/// --config. It is the middle part of a program's --help.
std::string describe(std::span<const flag> flags);

}  // namespace programs
