// JSON as all programs write it. nlohmann-json is slow to compile, so include this only where
// needed.
#pragma once

#include <nlohmann/json.hpp>
#include <string>

namespace programs {

/// Keeps the fields in the order in which they were added. Scripts rely on that order.
using json = nlohmann::ordered_json;

/// Formats the value on one line. Names, keys and metadata may hold any bytes, for which dump()
/// would throw by default; here a byte that is not UTF-8 becomes U+FFFD.
inline std::string json_text(const json& value) {
  return value.dump(-1, ' ', false, json::error_handler_t::replace);
}

/// As json_text(), with a newline at the end.
inline std::string json_line(const json& value) {
  return json_text(value) + '\n';
}

}  // namespace programs
