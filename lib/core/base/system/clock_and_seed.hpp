// The clocks and the random numbers of the operating system. Only I/O drivers call these functions;
// a state machine gets the time and its random generator as arguments.
#pragma once

#include <time.h>

#include <algorithm>
#include <cstdint>
#include <random>

#include "base/time.hpp"

namespace lifering::base {

inline time_point steady_now() noexcept {
  return time_point(std::chrono::steady_clock::now().time_since_epoch());
}

/// The monotonic clock for leases. Unlike std::chrono::steady_clock it also counts the time in
/// which the host was suspended.
inline time_point boot_time() noexcept {
  timespec time{};
  ::clock_gettime(CLOCK_BOOTTIME, &time);
  return time_point(std::chrono::seconds{time.tv_sec} + duration{time.tv_nsec});
}

/// The wall clock in milliseconds since 1970, or 0 if it is set to an earlier time. It can jump.
inline std::uint64_t wall_clock_ms() noexcept {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  return static_cast<std::uint64_t>(std::max<std::int64_t>(now / std::chrono::milliseconds(1), 0));
}

/// 64 random bits that differ between processes and between calls.
inline std::uint64_t random_seed() {
  std::random_device device;
  return (std::uint64_t{device()} << 32U) | device();
}

}  // namespace lifering::base
