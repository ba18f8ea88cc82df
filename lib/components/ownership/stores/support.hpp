// What the clients of all stores share: deadlines, errors, and a pool of connections.
#pragma once

#include <algorithm>
#include <chrono>
#include <climits>
#include <lifering/detail/timeout.hpp>
#include <lifering/error.hpp>
#include <memory>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

#include "base/system/clock_and_seed.hpp"
#include "base/threads/mutex.hpp"

namespace lifering::ownership_detail {

/// A version that no record has had before, even in a store that was restored from a backup.
inline std::string random_version() {
  return std::to_string(base::random_seed());
}

inline std::string first_line(std::string_view text) {
  return std::string(text.substr(0, text.find_first_of("\r\n")));
}

/// A call has one deadline for all that it does: looking up names, connecting, and its request.
using deadline_type = std::chrono::steady_clock::time_point;

inline deadline_type deadline_after(std::chrono::milliseconds timeout) {
  return std::chrono::steady_clock::now() + detail::bounded(timeout);
}

/// The time until the deadline, rounded up. It is 0 if the deadline has passed.
inline int milliseconds_until(deadline_type deadline) {
  const auto left =
      std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now());
  return static_cast<int>(std::clamp<std::int64_t>(left.count(), 0, INT_MAX));
}

/// The exception that ends a call of a store. as_result() turns it into the call's result.
struct store_error {
  std::error_code code;
  std::string message;
};

template <class Work>
auto as_result(Work work) -> result<decltype(work())> try {
  return work();
} catch (const store_error& error) {
  return failure(error.code, error.message);
}

/// The idle connections to a store. Each call has a connection to itself, so it never waits for
/// another call. After any failure or timeout, the next call looks up the addresses, connects and
/// logs in again. It is thread-safe.
template <class Connection>
class connection_pool {
 public:
  /// Returns `work(connection)`. If there is no idle connection that is_open(), one is constructed
  /// from `arguments`. If `work` throws, its connection and all idle ones are closed.
  template <class Work, class... Arguments>
  auto use(Work work, Arguments&&... arguments) {
    std::unique_ptr<Connection> connection = take();
    while (connection && !connection->is_open())
      connection = take();
    if (!connection)
      connection = std::make_unique<Connection>(std::forward<Arguments>(arguments)...);
    try {
      auto outcome = work(*connection);
      const base::unique_lock lock(mutex_);
      idle_.push_back(std::move(connection));
      return outcome;
    } catch (...) {
      const base::unique_lock lock(mutex_);
      idle_.clear();
      throw;
    }
  }

 private:
  std::unique_ptr<Connection> take() {
    const base::unique_lock lock(mutex_);
    if (idle_.empty()) return nullptr;
    std::unique_ptr<Connection> last = std::move(idle_.back());
    idle_.pop_back();
    return last;
  }

  base::mutex mutex_;
  std::vector<std::unique_ptr<Connection>> idle_ LIFERING_GUARDED_BY(mutex_);
};

}  // namespace lifering::ownership_detail
