// What the callback forms of state_map::lock() and handoff_map::lock() return.
#pragma once

#include <functional>
#include <lifering/error.hpp>
#include <utility>

namespace lifering {

/// The handle of a request that waits for a key. Destroying it changes nothing. It may be copied,
/// and may outlive the request and the map.
class pending_lock {
 public:
  pending_lock() = default;
  /// Creates a handle whose cancel() calls `canceler`.
  explicit pending_lock(std::function<void(errc)> canceler) : cancel_(std::move(canceler)) {}

  /// Whether the request had to wait.
  explicit operator bool() const noexcept { return static_cast<bool>(cancel_); }

  /// Fails the request with this error if it is still waiting. Unlike with a pending_call, the
  /// callback runs on the calling thread. Thread-safe and idempotent.
  void cancel(errc error = errc::canceled) const {
    if (cancel_) cancel_(error);
  }

 private:
  std::function<void(errc)> cancel_;
};

}  // namespace lifering
