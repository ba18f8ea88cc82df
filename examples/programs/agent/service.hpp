// What a service manager sees of the agent: the log and readiness.
#pragma once

#include <lifering/options.hpp>
#include <string>
#include <string_view>

/// Writes `lifering-agent: MESSAGE` to stderr, with control bytes escaped. The time comes first,
/// except before an error, which is the reason for an exit.
void log_as_text(lifering::log_level level, std::string_view explanation);

/// Sends a state such as "READY=1" to $NOTIFY_SOCKET, if that is set; see sd_notify(3).
void notify_service_manager(std::string_view state);
