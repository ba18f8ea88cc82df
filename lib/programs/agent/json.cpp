#include "json.hpp"

#include <array>
#include <cstdio>
#include <variant>

namespace {

json describe(const lifering::member_event& event) {
  json object = event_object(to_string(event.kind), event.time);
  object["member"] = event.subject;
  object["number"] = event.number;
  if (event.restarted) object["restarted"] = true;
  if (event.merged > 0) object["merged"] = event.merged;
  return object;
}

json describe(const lifering::ring_event& event) {
  json object = event_object("ring", event.time);
  object["version"] = event.version;
  object["fingerprint"] = hex(event.fingerprint);
  object["members"] = event.members;
  object["moved"] = event.moved;
  object["before"] = hex(event.before.fingerprint());
  object["number"] = event.number;
  if (event.merged > 0) object["merged"] = event.merged;
  return object;
}

json describe(const lifering::connectivity_event& event) {
  json object = event_object("connectivity", event.time);
  object["connectivity"] = to_string(event.connectivity);
  object["number"] = event.number;
  return object;
}

json describe(const lifering::readiness_event& event) {
  json object = event_object("readiness", event.time);
  object["ready"] = event.readiness.ready;
  if (!event.readiness) object["reason"] = event.readiness.reason;
  object["number"] = event.number;
  return object;
}

json describe(const lifering::end_event& event) {
  json object = event_object("end", event.time);
  object["cause"] = to_string(event.cause);
  object["number"] = event.number;
  return object;
}

}  // namespace

std::string hex(std::uint64_t value) {
  std::array<char, 17> buffer{};
  std::snprintf(buffer.data(), buffer.size(), "%016llx", static_cast<unsigned long long>(value));
  return buffer.data();
}

json event_object(std::string_view kind, std::chrono::system_clock::time_point time) {
  const auto since_1970 = std::chrono::floor<std::chrono::microseconds>(time.time_since_epoch());
  return {{"event", kind}, {"t", std::chrono::duration<double>(since_1970).count()}};
}

std::string event_line(const lifering::event& event) {
  return json_line(std::visit([](const auto& each) { return describe(each); }, event));
}

std::string event_line(const lifering::message& message) {
  json object = event_object("message", message.time);
  object["from"] = message.from;
  object["kind"] = to_string(message.kind);
  object["text"] = message.payload;
  return json_line(object);
}

json error_answer(std::string_view message) {
  return {{"error", message}};
}

json ok_answer() {
  return {{"ok", true}};
}

std::string answer_line(std::string_view id, const json& answer) {
  if (id.empty()) return json_line(answer);
  json object{{"id", id}};
  for (const auto& [key, value] : answer.get_ref<const json::object_t&>())
    object[key] = value;
  return json_line(object);
}
