#include "control/json.hpp"

#include <stdexcept>

namespace lifering::control {

std::string serialize(const json& value) {
  return value.dump(-1, ' ', false, json::error_handler_t::replace);
}

json parse_response(const std::string& text) {
  return json::parse(text, [](int depth, json::parse_event_t, json&) {
    constexpr int max_depth = 16;
    if (depth > max_depth) throw std::length_error("the JSON is nested too deeply");
    return true;
  });
}

response json_response(const json& body, int status) {
  return {.status = status, .body = serialize(body) + '\n'};
}

response error_response(int status, const std::string& explanation, json fields) {
  fields["error"] = explanation;
  return json_response(fields, status);
}

}  // namespace lifering::control
