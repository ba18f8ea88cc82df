// The exit codes of all programs. Service managers and scripts decide by them whether to try again.
#pragma once

namespace programs {

constexpr int exit_ok = 0;
constexpr int exit_failed = 1;
constexpr int exit_usage = 2;  ///< The flags are wrong, so trying again won't help.

/// EX_TEMPFAIL of sysexits.h: a port is in use, a secret file is missing, a member doesn't respond.
constexpr int exit_try_again = 75;

}  // namespace programs
