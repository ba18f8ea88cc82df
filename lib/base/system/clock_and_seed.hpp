// The clock and the random numbers of the operating system. Only shells call these functions; a
// machine gets the time and its generator as arguments.
#pragma once

#include <time.h>

#include <cstdint>
#include <random>

#include "base/time.hpp"

namespace lifering::base {

/// The monotonic clock for leases. Unlike std::chrono::steady_clock it also counts the time in
/// which the host was suspended.
inline time_point boot_time() noexcept {
  timespec time{};
  ::clock_gettime(CLOCK_BOOTTIME, &time);
  return time_point(std::chrono::seconds{time.tv_sec} + duration{time.tv_nsec});
}

/// 64 random bits that differ between processes and between calls.
inline std::uint64_t random_seed() {
  std::random_device device;
  return (std::uint64_t{device()} << 32U) | device();
}

}  // namespace lifering::base
