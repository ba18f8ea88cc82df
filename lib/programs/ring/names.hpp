// Names as real clusters have them, for reports.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "arguments.hpp"

namespace ring_tool {

enum class name_family : std::uint8_t {
  ip,      ///< 10.0.3.17:6379
  pod,     ///< cache-7d9fkx2bq-x8vzn, random
  padded,  ///< node-0042
  uuid,    ///< random
};

/// Throws usage_error if the value names no family.
name_family read_family(const flag_value& given);

/// `count` distinct names; another `set` gives others.
std::vector<std::string> make_names(name_family family, std::uint32_t count, std::uint32_t set);

}  // namespace ring_tool
