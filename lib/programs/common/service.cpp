#include "common/service.hpp"

#include <fcntl.h>
#include <poll.h>
#include <sys/resource.h>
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
#include "common/json.hpp"
#include "internal/host.hpp"

namespace programs {

void notify_service_manager(std::string_view state) {
  const char* path = std::getenv("NOTIFY_SOCKET");
  if (path == nullptr) return;
  sockaddr_un address{AF_UNIX, {}};
  const auto length = std::string_view(path).copy(address.sun_path, sizeof address.sun_path);
  if (address.sun_path[0] == '@') address.sun_path[0] = '\0';  // @ means an abstract socket.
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
  const char* watched_pid = std::getenv("WATCHDOG_PID");
  if (timeout == nullptr || (watched_pid != nullptr && watched_pid != std::to_string(::getpid())))
    return;
  const auto interval = std::clamp(microseconds(std::strtoll(timeout, nullptr, 10) / 4),
                                   microseconds(10'000), microseconds(250'000));
  thread_ = std::jthread([monitor = lifering::monitor(member), interval](std::stop_token stop) {
    for (; !stop.stop_requested(); std::this_thread::sleep_for(interval)) {
      if (monitor.protocol_lag().count() == 0) notify_service_manager("WATCHDOG=1");
    }
  });
}

static void report_changes(const lifering::base::logger& log, const loaded_settings& file) try {
  std::string effective, overridden;
  for (const std::string_view name : changed_settings(file)) {
    std::string& list = file.overridden.contains(name) ? overridden : effective;
    list.append(list.empty() ? "" : ", ").append(name);
  }
  if (!effective.empty()) {
    log(lifering::log_level::warning,
        "Changed settings in " + file.path + " require a restart: " + effective + '.');
  }
  if (!overridden.empty()) {
    log(lifering::log_level::warning,
        "Changed settings in " + file.path +
            " have no effect, even after a restart, because the command line or the environment "
            "sets them: " +
            overridden + '.');
  }
  if (effective.empty() && overridden.empty())
    log(lifering::log_level::info, "The settings in " + file.path + " have not changed.");
} catch (const lifering::detail::usage_error& error) {
  log(lifering::log_level::warning,
      std::string("Failed to read the settings file, so a restart would fail: ") + error.what());
}

void reload(const lifering::cluster& member, const lifering::detail::member_settings& settings,
            const loaded_settings& file) {
  const auto& log = lifering::log_of(member);
  bool has_secrets = false;
  const auto report = [&](const std::string& what, const lifering::result<>& reloaded,
                          const std::string& detail) {
    has_secrets = true;
    if (reloaded) return log(lifering::log_level::info, "Reloaded the " + what + detail);
    log(lifering::log_level::warning,
        "Failed to reload the " + what + "; keeping the current ones: " + reloaded.message());
  };
  if (const auto& keys = settings.options.keyring; keys && !keys->file().empty()) {
    const auto reloaded = keys->reload();
    report("encryption keys", reloaded, ": " + json_text(keys->ids()));
  }
  if (!settings.token_files.empty())
    report("control tokens", lifering::detail::reload_token_files(member, settings), ".");
  if (!has_secrets)
    log(lifering::log_level::info, "Reloaded nothing: this member has no key file or token file.");
  if (!file.path.empty()) report_changes(log, file);
}

void force_exit_after(std::chrono::seconds time) noexcept {
  // SIGALRM needs a handler, because the first process of a container ignores signals that have
  // none.
  std::signal(SIGALRM, [](int) { ::_exit(exit_failed); });
  ::alarm(static_cast<unsigned>(time.count()));
}

std::size_t raise_descriptor_limit() {
  rlimit files{};
  ::getrlimit(RLIMIT_NOFILE, &files);
  const rlimit raised{files.rlim_max, files.rlim_max};
  if (::setrlimit(RLIMIT_NOFILE, &raised) == 0) files = raised;
  return static_cast<std::size_t>(std::min<rlim_t>(files.rlim_cur, SIZE_MAX));
}

bool prepare_standard_streams() {
  std::signal(SIGPIPE, SIG_IGN);
  // If stdin, stdout or stderr is closed, we open /dev/null in its place, so that no socket gets
  // that descriptor. For stdout it is opened read-only, so that writes still fail.
  for (const int descriptor : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    const int mode = descriptor == STDERR_FILENO ? O_WRONLY : O_RDONLY;
    if (fcntl(descriptor, F_GETFD) < 0 && open("/dev/null", mode) < 0) return false;
  }
  return true;
}

void write_line(int descriptor, std::string_view line) {
  const std::string text = std::string(line) + '\n';
  pollfd writable{descriptor, POLLOUT, 0};
  if (::poll(&writable, 1, 1000) <= 0) return;
  [[maybe_unused]] const auto written = ::write(descriptor, text.data(), text.size());
}

}  // namespace programs
