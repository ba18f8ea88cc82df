// Keeps from toml11 what it can't handle. It recurses without a limit for each bracket and each dot
// of a name, and takes quadratic time for a list on one line.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace programs {

struct guarded_toml {
  std::string text;                       ///< An equivalent document, with long lists broken.
  std::vector<std::size_t> added_breaks;  ///< The lines of `text` that end with such a break.

  /// Where a line of `text` was in the file.
  std::size_t original_line(std::size_t line) const;
};

/// Takes linear time. Throws usage_error, which names `path`, for deep nesting and inline tables.
guarded_toml guard_toml(std::string_view text, const std::string& path);

}  // namespace programs
