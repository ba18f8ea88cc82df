#include "json.hpp"

json event_object(std::string_view kind, std::chrono::system_clock::time_point time) {
  const auto since_1970 = std::chrono::floor<std::chrono::microseconds>(time.time_since_epoch());
  return {{"event", kind}, {"t", std::chrono::duration<double>(since_1970).count()}};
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

std::string answer_line(std::string_view id, const json& answer) {
  if (id.empty()) return json_line(answer);
  json object{{"id", id}};
  for (const auto& [key, value] : answer.get_ref<const json::object_t&>())
    object[key] = value;
  return json_line(object);
}
