// Hold-down of a flapping member: one that is declared failed, refutes and fails again would move
// its keys each time. From its second recent failure on it stays out of the ring, for a time that
// doubles with each further failure.
//
// All members must agree on when it returns, or their rings differ. So observers run no timers:
// a `failed` update carries the count of the instance's recent failures, and the member itself
// delays its refutation.
//
// A new instance starts with no failures, since restarts are not flapping. Mass failures do not
// count either: they are a partition, and if both sides held themselves down no member would
// remain.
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

/// How long failures count as recent: until five times `first` after their hold-down.
constexpr base::duration failure_memory(unsigned failures, base::duration first) noexcept {
  return 5 * first + hold_time(failures, first);
}

/// Whether fewer than a quarter of the members have failed lately, the current failure included.
constexpr bool is_single_failure(std::size_t failed_lately, std::size_t present) noexcept {
  return 4 * failed_lately < failed_lately + present;
}

}  // namespace lifering::swim
