// Internal. The one limit of all timeouts that the application passes.
#pragma once

#include <algorithm>
#include <chrono>

namespace lifering::detail {

/// Limits a duration to between 0 and 100 years, so that adding it to a time can't overflow.
constexpr std::chrono::milliseconds bounded(std::chrono::milliseconds time) noexcept {
  return std::clamp<std::chrono::milliseconds>(time, {}, std::chrono::years(100));
}

}  // namespace lifering::detail
