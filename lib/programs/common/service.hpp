// What a long-running program needs: reports to its service manager, a bound on the time to exit,
// many file descriptors, and output that never blocks for long.
#pragma once

#include <chrono>
#include <lifering/cluster.hpp>
#include <string_view>
#include <thread>

#include "common/settings_file.hpp"
#include "internal/member_flags.hpp"

namespace programs {

/// Sends a state such as "READY=1" to $NOTIFY_SOCKET, if that is set; see sd_notify(3).
void notify_service_manager(std::string_view state);

/// Tells systemd's watchdog several times a second that the member is alive, but only while the
/// thread of the membership protocol isn't late. Does nothing unless the systemd unit sets
/// `WatchdogSec`.
class watchdog {
 public:
  /// The member must outlive this object.
  explicit watchdog(const lifering::cluster& member);

 private:
  std::jthread thread_;
};

/// Handles SIGHUP: reads the key files and the token files again. Logs the outcome, and which
/// changes of the settings file require a restart.
void reload(const lifering::cluster& member, const lifering::detail::member_settings& settings,
            const loaded_settings& file);

/// Ends the process with `exit_failed` after this time, whatever its threads are waiting for. A
/// program calls this when it begins to shut down. Safe in a signal handler.
void force_exit_after(std::chrono::seconds time) noexcept;

/// Raises the process's limit of open file descriptors as far as allowed, and returns that limit.
std::size_t raise_descriptor_limit();

/// Makes it harmless that a standard stream is closed, or has lost its reader. Call it before any
/// descriptor is opened. Returns false on failure.
bool prepare_standard_streams();

/// Writes one line to stdout or stderr, or drops it if the descriptor doesn't become writable
/// within a second. It bypasses stdio, because exit() would wait for a thread that is blocked in
/// stdio.
void write_line(int descriptor, std::string_view line);

}  // namespace programs
