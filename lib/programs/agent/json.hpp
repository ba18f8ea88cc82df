// The JSON objects that the agent prints.
#pragma once

#include <chrono>
#include <lifering/cluster/json.hpp>
#include <lifering/cluster/message.hpp>
#include <string>
#include <string_view>
#include <system_error>

#include "common/json.hpp"

using programs::json;
using programs::json_line;
using programs::json_text;

/// The two fields that every event begins with: "event", and "t" in seconds since 1970.
json event_object(std::string_view kind, std::chrono::system_clock::time_point time);

/// A message as one line, including the newline.
std::string event_line(const lifering::message& message);

/// The answer to a command that has failed.
json error_answer(std::string_view message);

/// Runs a change, and answers with ok or with the error that it throws.
json change_answer(auto change) try {
  change();
  return {{"ok", true}};
} catch (const std::system_error& error) {
  return error_answer(error.what());
}

/// The answer to a command as one line. If the command had an id, that is the first field.
std::string answer_line(std::string_view id, const json& answer);
