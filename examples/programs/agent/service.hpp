// What a service manager sees of the agent: exit codes, the log and readiness.
#pragma once

#include <lifering/options.hpp>
#include <string>
#include <string_view>

constexpr int exit_ok = 0;
constexpr int exit_failed = 1;
constexpr int exit_usage = 2;
constexpr int exit_try_again = 75;  ///< EX_TEMPFAIL: a port is in use, or a secret isn't there yet.
constexpr int exit_name_taken = 76;  ///< EX_PROTOCOL

/// Writes `lifering-agent: MESSAGE` to stderr, with control bytes escaped. The time comes first,
/// except before an error, which is the reason for an exit.
void log_as_text(lifering::log_level level, std::string_view explanation);

/// Writes one JSON object a line to stderr. Safe from any thread.
lifering::log_sink json_log(std::string member_name);

/// Sends a state such as "READY=1" to $NOTIFY_SOCKET, if that is set; see sd_notify(3).
void notify_service_manager(std::string_view state);
