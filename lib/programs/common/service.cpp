#include "common/service.hpp"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstddef>
#include <cstdlib>
#include <lifering/cluster/monitor.hpp>
#include <string>

#include "common/exit_codes.hpp"

namespace programs {

void notify_service_manager(std::string_view state) {
  const char* given = std::getenv("NOTIFY_SOCKET");
  if (given == nullptr) return;
  sockaddr_un address{AF_UNIX, {}};
  const auto length = std::string_view(given).copy(address.sun_path, sizeof address.sun_path);
  if (address.sun_path[0] == '@') address.sun_path[0] = '\0';  // The abstract namespace.
  const int socket = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (socket < 0) return;
  ::sendto(socket, state.data(), state.size(), MSG_DONTWAIT, reinterpret_cast<sockaddr*>(&address),
           static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + length));
  ::close(socket);
}

watchdog::watchdog(const lifering::cluster& member) {
  using std::chrono::microseconds;
  // See sd_watchdog_enabled(3).
  const char* timeout = std::getenv("WATCHDOG_USEC");
  const char* watched = std::getenv("WATCHDOG_PID");
  if (timeout == nullptr || (watched != nullptr && watched != std::to_string(::getpid()))) return;
  const auto interval = std::clamp(microseconds(std::strtoll(timeout, nullptr, 10) / 4),
                                   microseconds(10'000), microseconds(250'000));
  thread_ = std::jthread([state = lifering::monitor(member), interval](std::stop_token stop) {
    for (; !stop.stop_requested(); std::this_thread::sleep_for(interval)) {
      if (state.protocol_lag().count() == 0) notify_service_manager("WATCHDOG=1");
    }
  });
}

void exit_at_the_latest_in(std::chrono::seconds time) noexcept {
  // The default action of the signal would not do: it is ignored in a container's first process.
  std::signal(SIGALRM, [](int) { ::_exit(exit_failed); });
  ::alarm(static_cast<unsigned>(time.count()));
}

}  // namespace programs
