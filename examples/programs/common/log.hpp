// The log of a program that runs a member.
#pragma once

#include <lifering/options.hpp>
#include <string>

namespace programs {

/// The current time as RFC 3339 text in UTC, to the millisecond.
std::string utc_now();

/// A sink that writes one JSON object a line to stderr. It is safe to call from any thread.
lifering::log_sink json_log(std::string member_name);

}  // namespace programs
