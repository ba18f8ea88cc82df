// Helpers that parse and write JSON, and make HTTP responses of it.
#pragma once

#include <lifering/cluster/json.hpp>
#include <lifering/control.hpp>
#include <nlohmann/json.hpp>
#include <string>

namespace lifering::control {

using json = nlohmann::ordered_json;

/// Parses a peer's response. Throws a std::exception if it is malformed or nested too deeply:
/// copying a JSON value is recursive, so a deep one would overflow the stack.
json parse_response(const std::string& text);

/// Writes the value on one line. Names and keys may contain bytes that are not UTF-8, for which
/// dump() would throw by default; here they are replaced.
std::string serialize(const json& value);

/// An HTTP response with a JSON body.
response json_response(const json& body, int status = 200);

/// A response whose body is `fields` with the further field "error".
response error_response(int status, const std::string& explanation, json fields = {});

}  // namespace lifering::control
