// The measured round trip to our peers, for probe timeouts that follow the network.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "base/time.hpp"

namespace lifering::swim {

/// Converts a duration to the unit that counters and gauges use.
inline std::uint64_t to_microseconds(base::duration value) noexcept {
  return static_cast<std::uint64_t>(
      std::chrono::duration_cast<std::chrono::microseconds>(value).count());
}

/// Smoothed round trip and its deviation, as RFC 6298 keeps them for one connection; here over all
/// peers, so the deviation covers the differences between them.
class round_trip {
 public:
  void sample(base::duration measured) noexcept {
    if (!measured_) {
      smoothed_ = measured;
      deviation_ = measured / 2;
      measured_ = true;
      return;
    }
    const base::duration error = measured > smoothed_ ? measured - smoothed_ : smoothed_ - measured;
    deviation_ += (error - deviation_) / 4;
    smoothed_ += (measured - smoothed_) / 8;
  }

  /// The smoothed round trip plus 4 deviations, or plus a tenth of `limit` if that is more. At most
  /// `limit`, which is also the timeout before the first sample.
  base::duration timeout(base::duration limit) const noexcept {
    if (!measured_) return limit;
    return std::min(smoothed_ + std::max(4 * deviation_, limit / 10), limit);
  }

  base::duration smoothed() const noexcept { return smoothed_; }
  base::duration deviation() const noexcept { return deviation_; }

 private:
  base::duration smoothed_{};
  base::duration deviation_{};
  bool measured_ = false;
};

}  // namespace lifering::swim
