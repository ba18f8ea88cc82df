// Carries cluster::begin_leave() from a signal handler to the protocol's thread.
#pragma once

#include <sys/eventfd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <climits>
#include <optional>

#include "base/system/descriptor.hpp"

namespace lifering::cluster_detail {

/// A signal handler may neither lock nor allocate, so it can't post to Asio. It writes to an
/// eventfd instead, which also stores the request until the member has started.
class leave_trigger {
 public:
  /// Requests a leave with this timeout. Async-signal-safe.
  void request_leave(std::chrono::milliseconds timeout) noexcept {
    const int saved_errno = errno;
    const auto wanted = static_cast<int>(std::clamp<std::int64_t>(timeout.count(), 1, INT_MAX));
    for (int old = timeout_ms_; wanted < old && !timeout_ms_.compare_exchange_weak(old, wanted);) {
    }
    const std::uint64_t one = 1;
    [[maybe_unused]] const auto written = ::write(event_.get(), &one, sizeof one);
    errno = saved_errno;
  }

  /// The shortest timeout so far, if request_leave() has been called since the last take().
  std::optional<std::chrono::milliseconds> take() {
    if (eventfd_t count = 0; ::eventfd_read(event_.get(), &count) != 0) return std::nullopt;
    return std::chrono::milliseconds(timeout_ms_);
  }

  /// A file descriptor that is readable while take() has something to return.
  int descriptor() const noexcept { return event_.get(); }

 private:
  const base::descriptor event_{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
  std::atomic<int> timeout_ms_{INT_MAX};  ///< The shortest timeout of all requests to leave.
};

}  // namespace lifering::cluster_detail
