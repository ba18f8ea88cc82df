// The log of a program that runs a member.
#pragma once

#include <chrono>
#include <lifering/cluster/options.hpp>
#include <string>
#include <string_view>

namespace programs {

/// The current time as RFC 3339 text in UTC, to the millisecond.
std::string utc_now();

/// Writes one line to stdout or stderr, or drops it if the reader has made no room within
/// `patience`. A negative `patience` waits for ever. It bypasses stdio, because exit() would wait
/// for a thread that is blocked in there.
void write_line(int descriptor, std::string_view line,
                std::chrono::milliseconds patience = std::chrono::seconds(1));

/// A sink that writes one JSON object a line to stderr. It is safe to call from any thread.
lifering::log_sink json_log(std::string member_name);

}  // namespace programs
