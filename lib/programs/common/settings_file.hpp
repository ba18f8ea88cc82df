// The TOML file that --config names.
#pragma once

#include <map>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "internal/flags.hpp"

namespace programs {

/// The values that were given for each flag, by the flag's name. A switch that is turned off has an
/// entry without values, so that a source of lower priority can't turn it on.
using value_map = std::map<std::string_view, std::vector<lifering::detail::flag_value>>;

/// Reads the file's values for these flags. Throws usage_error, which names the file and the line.
value_map read_settings_file(const std::string& path,
                             std::span<const lifering::detail::flag> flags);

/// The file as a program has read it at its start.
struct loaded_settings {
  std::string path;  ///< Empty if the program has no file.
  std::vector<lifering::detail::flag> flags{};
  value_map values{};
  std::set<std::string_view> overridden{};  ///< Set on the command line or in the environment.
};

/// Reads the file again, and returns the names of the flags whose values in it have changed. Runs
/// no flag's action. Throws usage_error.
std::vector<std::string_view> changed_settings(const loaded_settings& loaded);

}  // namespace programs
