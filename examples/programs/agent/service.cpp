#include "service.hpp"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstddef>
#include <cstdio>
#include <cstdlib>

#include "common/escape.hpp"
#include "common/log.hpp"

void log_as_text(lifering::log_level level, std::string_view explanation) {
  const auto time = level == lifering::log_level::error ? "" : programs::utc_now() + ' ';
  const char* kind = level == lifering::log_level::warning ? "warning: " : "";
  std::fprintf(stderr, "%slifering-agent: %s%s\n", time.c_str(), kind,
               programs::escape(explanation).c_str());
}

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
