// Hold-down keeps a flapping member out of the ring. A member that is declared failed, refutes that
// and fails again would move its keys back and forth each time. So from its second recent failure
// on it stays out for a while, and that time doubles with each further failure.
//
// All members must agree on when it returns, or their rings would differ. So the other members run
// no timers for it. Instead a `failed` update carries the number of the instance's recent failures,
// and the member itself delays its refutation.
//
// The member believes that number only as far as it has noticed trouble itself, so that forged
// updates cannot hold a healthy member down.
//
// A new instance starts with no failures, since a restart is not flapping. Failures of many members
// at once do not count either. They point to a partition, and if both sides of it held themselves
// down, no member would remain.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/time.hpp"

namespace lifering::swim {

/// How long an instance stays out after that many failures: not at all after the first, then for
/// `first`, doubling up to 16 times that.
constexpr base::duration hold_time(unsigned failures, base::duration first) noexcept {
  if (failures < 2) return base::duration{};
  return first * (std::int64_t{1} << std::min(failures - 2, 4u));
}

/// For how long after the last of that many failures another one counts as a repetition: the
/// hold-down itself, plus five times `first`.
constexpr base::duration failure_memory(unsigned failures, base::duration first) noexcept {
  return 5 * first + hold_time(failures, first);
}

/// Whether fewer than a quarter of the members have failed lately, the current failure included.
constexpr bool is_single_failure(std::size_t failed_lately, std::size_t present) noexcept {
  return 4 * failed_lately < failed_lately + present;
}

}  // namespace lifering::swim
