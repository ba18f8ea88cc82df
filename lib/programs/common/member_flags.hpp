// The flags that describe a member of a cluster. Every program that runs a member has all of them.
#pragma once

#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/options.hpp>
#include <optional>
#include <string>
#include <vector>

#include "common/command_line.hpp"

namespace programs {

/// What the member's flags say.
struct member_settings {
  lifering::options options;
  std::vector<std::string> seeds;
  std::optional<lifering::encryption_mode> encryption;  ///< Empty if --encryption wasn't given.
  bool logs_json = false;

  /// The path of a key or token file that is missing or empty. The platform may still deliver it,
  /// so the program should exit with `exit_try_again` and not with `exit_usage`.
  std::string missing_secret;

  /// Whether the program has to call join(), which it may have to even without seeds.
  bool joins() const {
    return !seeds.empty() || !options.peers_file.empty() || !options.serve_alone;
  }
};

/// The rows for a program's table of flags. They store into `to`, which must outlive parse().
/// --profile resets `to.options`, so a program sets its own defaults there after parse(), and then
/// calls complete().
std::vector<flag> member_flags(member_settings& to);

/// Applies what depends on several flags, and validates the options. Throws usage_error.
void complete(member_settings& settings);

/// The rows of member_flags() that choose the placement. `lifering ring` has only these.
std::vector<flag> placement_flags(lifering::placement_options& to);

}  // namespace programs
