#include "output.hpp"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <string>
#include <system_error>
#include <utility>

#include "common/log.hpp"

namespace {

/// Set by a signal handler, read by every thread that writes: sig_atomic_t would only do within one
/// thread.
std::atomic<bool> abandoned = false;
static_assert(std::atomic<bool>::is_always_lock_free, "a signal handler sets it");

/// Waits until a write of up to PIPE_BUF bytes would not block; false after abandon().
bool await_room() {
  for (;;) {
    pollfd room{STDOUT_FILENO, POLLOUT, 0};
    const int ready = poll(&room, 1, abandoned ? 0 : 100);
    if (ready > 0) return true;
    if (abandoned || (ready < 0 && errno != EINTR)) return false;
  }
}

}  // namespace

void output::abandon() noexcept {
  abandoned = true;
}

bool output::write(std::string_view lines) {
  const std::lock_guard lock(mutex_);
  if (in_line_ && !write_all("\n")) return false;
  if (!write_all(lines)) return false;
  losing_ = false;
  return true;
}

bool output::write_all(std::string_view text) {
  constexpr std::size_t chunk = 4096;  // PIPE_BUF on Linux
  while (!text.empty()) {
    if (!await_room()) return false;
    const auto written = ::write(STDOUT_FILENO, text.data(), std::min(text.size(), chunk));
    if (written > 0) {
      in_line_ = text[static_cast<std::size_t>(written) - 1] != '\n';
      text.remove_prefix(static_cast<std::size_t>(written));
    } else if (errno != EINTR && errno != EAGAIN) {
      const std::string why = std::generic_category().message(errno);
      if (!std::exchange(losing_, true)) {
        programs::write_line(STDERR_FILENO,
                             "lifering-agent: lines are lost, as stdout can't be written: " + why);
      }
      return false;
    }
  }
  return true;
}
