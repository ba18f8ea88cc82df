// The time types of the protocol. The clock has no now(): every function gets the current time as
// an argument, so that the simulator and the tests can supply it.
#pragma once

#include <chrono>
#include <cstdint>

namespace lifering::base {

using duration = std::chrono::nanoseconds;

/// The clock type of time_point. Only differences between its time points have a meaning.
struct monotonic_clock {
  using duration = base::duration;
  using rep = duration::rep;
  using period = duration::period;
  using time_point = std::chrono::time_point<monotonic_clock, duration>;
  static constexpr bool is_steady = true;
};

using time_point = monotonic_clock::time_point;

/// The deadline of something that is not scheduled.
inline constexpr time_point never = time_point::max();

/// The whole milliseconds in a duration that is not negative.
constexpr std::uint64_t to_milliseconds(duration value) noexcept {
  return static_cast<std::uint64_t>(value / std::chrono::milliseconds(1));
}

/// Rounds `time` up to a multiple of `step`.
constexpr time_point round_up(time_point time, duration step) noexcept {
  const duration remainder = time.time_since_epoch() % step;
  return remainder == duration::zero() ? time : time + (step - remainder);
}

}  // namespace lifering::base
