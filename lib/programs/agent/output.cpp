#include "output.hpp"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <string>
#include <system_error>
#include <utility>

#include "common/service.hpp"

namespace {

/// A signal handler sets this flag, and every writing thread reads it. A sig_atomic_t would be
/// enough only within one thread.
std::atomic<bool> must_not_block = false;
static_assert(std::atomic<bool>::is_always_lock_free, "a signal handler sets it");

/// Waits until a write of up to PIPE_BUF bytes to stdout would not block. Returns false if
/// stop_blocking() has ended the wait.
bool wait_until_writable() {
  for (;;) {
    pollfd writable{STDOUT_FILENO, POLLOUT, 0};
    const int ready = poll(&writable, 1, must_not_block ? 0 : 100);
    if (ready > 0) return true;
    if (must_not_block || (ready < 0 && errno != EINTR)) return false;
  }
}

}  // namespace

void output::stop_blocking() noexcept {
  must_not_block = true;
}

bool output::write(std::string_view lines) {
  const std::lock_guard lock(mutex_);
  if ((is_mid_line_ && !write_all("\n")) || !write_all(lines)) return false;
  has_warned_ = false;
  return true;
}

bool output::write_all(std::string_view text) {
  constexpr std::size_t max_write_size = 4096;  // PIPE_BUF on Linux
  while (!text.empty()) {
    if (!wait_until_writable()) return false;
    const auto written = ::write(STDOUT_FILENO, text.data(), std::min(text.size(), max_write_size));
    if (written > 0) {
      is_mid_line_ = text[static_cast<std::size_t>(written) - 1] != '\n';
      text.remove_prefix(static_cast<std::size_t>(written));
    } else if (errno != EINTR && errno != EAGAIN) {
      const std::string reason = std::generic_category().message(errno);
      if (!std::exchange(has_warned_, true)) {
        programs::write_line(
            STDERR_FILENO,
            "lifering-agent: failed to write to stdout; dropping output lines: " + reason);
      }
      return false;
    }
  }
  return true;
}
