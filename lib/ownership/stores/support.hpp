// What the lease stores share.
#pragma once

#include <algorithm>
#include <chrono>
#include <climits>
#include <lifering/error.hpp>
#include <string>
#include <string_view>

#include "base/system.hpp"

namespace lifering::ownership_detail {

/// A version that no record has had before, even in a store that was restored from a backup.
inline std::string random_version() {
  return std::to_string(base::random_seed());
}

inline std::string first_line(std::string_view text) {
  return std::string(text.substr(0, text.find_first_of("\r\n")));
}

using deadline_type = std::chrono::steady_clock::time_point;

inline deadline_type deadline_after(std::chrono::milliseconds timeout) {
  return std::chrono::steady_clock::now() + timeout;
}

/// Rounded up, and 0 if the deadline has passed.
inline int milliseconds_until(deadline_type deadline) {
  const auto left =
      std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now());
  return static_cast<int>(std::clamp<std::int64_t>(left.count(), 0, INT_MAX));
}

/// Ends a call of a store with an error. The stores throw it inside, and return it as a result.
struct store_error {
  std::error_code code;
  std::string message;
};

template <class Work>
auto as_result(Work work) -> result<decltype(work())> try {
  return {{}, work()};
} catch (const store_error& error) {
  return {{error.code, error.message}, {}};
}

}  // namespace lifering::ownership_detail
