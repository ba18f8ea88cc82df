#include "control/json.hpp"

#include <cinttypes>
#include <cstdio>
#include <stdexcept>

namespace lifering {
namespace control {
namespace {

/// Names and keys may contain bytes that are not UTF-8. By default dump() would throw for those, so
/// it is told to replace them.
std::string serialize(const json& value) {
  return value.dump(-1, ' ', false, json::error_handler_t::replace);
}

void add_fields(json& to, const member_event& change) {
  to["kind"] = to_string(change.kind);
  to["name"] = change.subject.name;
  to["address"] = change.subject.address.to_string();
  to["phase"] = to_string(change.subject.phase);
  to["restarted"] = change.restarted;
}

void add_fields(json& to, const ring_event& change) {
  to["kind"] = "ring";
  to["fingerprint"] = fingerprint_text(change.fingerprint);
  to["members"] = change.members;
  to["moved"] = change.moved;
}

void add_fields(json& to, const connectivity_event& change) {
  to["kind"] = "connectivity";
  to["connectivity"] = to_string(change.connectivity);
}

void add_fields(json& to, const readiness_event& change) {
  to["kind"] = "readiness";
  to["ready"] = change.readiness.ready;
  to["reason"] = change.readiness.reason;
}

void add_fields(json& to, const end_event& change) {
  to["kind"] = "end";
  to["cause"] = to_string(change.cause);
}

}  // namespace

json parse_answer(const std::string& text) {
  return json::parse(text, [](int depth, json::parse_event_t, json&) {
    constexpr int depth_max = 16;
    if (depth > depth_max) throw std::length_error("the JSON is nested too deeply");
    return true;
  });
}

double unix_seconds(std::chrono::system_clock::time_point time) {
  using namespace std::chrono;
  return duration<double>(floor<milliseconds>(time.time_since_epoch())).count();
}

std::string fingerprint_text(std::uint64_t fingerprint) {
  char digits[17];
  std::snprintf(digits, sizeof digits, "%016" PRIx64, fingerprint);
  return digits;
}

response reply(const json& body, int status) {
  return {.status = status, .body = serialize(body) + '\n'};
}

response error_reply(int status, const std::string& explanation) {
  return reply({{"error", explanation}}, status);
}

}  // namespace control

std::string to_json(const member& subject) {
  return control::serialize(subject);
}

std::string to_json(const event& change) {
  const auto format = [](const auto& each) {
    control::json object{{"number", each.number}, {"time", control::unix_seconds(each.time)}};
    control::add_fields(object, each);
    return control::serialize(object);
  };
  return std::visit(format, change);
}

}  // namespace lifering
