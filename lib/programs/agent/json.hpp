// The JSON objects that the agent prints.
#pragma once

#include <chrono>
#include <lifering/cluster/json.hpp>
#include <lifering/cluster/message.hpp>
#include <string>
#include <string_view>

#include "common/json.hpp"

using programs::json;
using programs::json_line;
using programs::json_text;

/// The two fields that every event begins with: "event", and "t" in seconds since 1970.
json event_object(std::string_view kind, std::chrono::system_clock::time_point time);

/// A message as one line, including the newline.
std::string event_line(const lifering::message& message);

/// The answers to a command that has failed, and to one that has nothing else to report.
json error_answer(std::string_view message);
json ok_answer();

/// The answer to a command as one line. If the command had an id, that is the first field.
std::string answer_line(std::string_view id, const json& answer);
