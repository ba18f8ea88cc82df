// What a service manager expects of a program: that it reports its state, shows that it is alive,
// and ends when it is told to.
#pragma once

#include <chrono>
#include <lifering/cluster.hpp>
#include <string_view>
#include <thread>

namespace programs {

/// Sends a state such as "READY=1" to $NOTIFY_SOCKET, if that is set; see sd_notify(3).
void notify_service_manager(std::string_view state);

/// Tells systemd's watchdog several times a second that the member is alive, but only while the
/// protocol's thread keeps its schedule. Does nothing unless the unit has set `WatchdogSec`.
class watchdog {
 public:
  /// The member must outlive this object.
  explicit watchdog(const lifering::cluster& member);

 private:
  std::jthread thread_;
};

/// Ends the process with `exit_failed` after this time, whatever its threads are waiting for. A
/// program calls this when it begins to shut down. Safe in a signal handler.
void exit_at_the_latest_in(std::chrono::seconds time) noexcept;

}  // namespace programs
