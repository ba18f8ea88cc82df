#include "service.hpp"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <array>
#include <cstddef>
#include <cstdio>
#include <cstdlib>
#include <ctime>

#include "json.hpp"

namespace {

/// RFC 3339, to the millisecond.
std::string utc_now() {
  std::timespec now{};
  std::timespec_get(&now, TIME_UTC);
  std::tm parts{};
  std::array<char, 32> text{};
  std::strftime(text.data(), text.size(), "%FT%T.", gmtime_r(&now.tv_sec, &parts));
  return text.data() + std::to_string(1000 + now.tv_nsec / 1'000'000).substr(1) + 'Z';
}

}  // namespace

void log_as_text(lifering::log_level level, std::string_view explanation) {
  std::string line = level == lifering::log_level::warning ? "warning: " : "";
  for (const char c : explanation) {
    std::array<char, 8> escape{};
    const auto byte = static_cast<unsigned char>(c);
    std::snprintf(escape.data(), escape.size(), "\\x%02x", byte);
    line += byte < 0x20 || byte == 0x7f ? std::string(escape.data()) : std::string(1, c);
  }
  const auto time = level == lifering::log_level::error ? "" : utc_now() + ' ';
  std::fprintf(stderr, "%slifering-agent: %s\n", time.c_str(), line.c_str());
}

lifering::log_sink json_log(std::string member_name) {
  return [name = std::move(member_name)](lifering::log_level level, std::string_view explanation) {
    json_object line;
    line.text("time", utc_now()).text("level", to_string(level)).text("member", name);
    std::fputs(line.text("message", explanation).line().c_str(), stderr);
  };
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
