// Flap damping keeps a flapping member out of the ring. A member that is declared failed, refutes
// that and fails again would move its keys back and forth each time. So from its second recent
// failure on it stays out for a while, and that time doubles with each further failure.
//
// All members must agree on when it returns, or their rings would differ. So the other members run
// no timers for it. Instead a `failed` update carries the number of the member's recent failures,
// and the member itself delays its refutation. It returns at the first answer that it gets after
// the delay, so it never returns while it reaches nobody. Peers don't see a pause or an outage
// during the delay, so the member counts that as a further failure itself, and starts a longer
// delay.
//
// The member counts only those failures for which it has noticed a fault of its own, so that forged
// updates cannot keep a healthy member out of the ring.
//
// A new epoch starts with no failures, since a restart is not flapping. Failures of many members at
// once do not count either. They point to a partition, and if both sides of it kept themselves out,
// no member would remain. For the same reason a member returns at once when fewer than two others
// take keys on one of its rings. An operator can also call it back.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "base/time.hpp"

namespace lifering::swim {

/// Whether a member with that many recent failures is subject to flap damping.
constexpr bool is_flapping(unsigned failures) noexcept {
  return failures >= 2;
}

/// How long a member stays out of the ring after that many failures: not at all after the first,
/// then for `base_time`, doubling up to 16 times that.
constexpr base::duration damping_time(unsigned failures, base::duration base_time) noexcept {
  if (!is_flapping(failures)) return base::duration{};
  return base_time * (std::int64_t{1} << std::min(failures - 2, 4u));
}

/// How long that many failures are remembered, so that another one counts as a repetition: the
/// damping time itself, plus five times `base_time`.
constexpr base::duration failure_memory(unsigned failures, base::duration base_time) noexcept {
  return 5 * base_time + damping_time(failures, base_time);
}

/// Whether a failure is an isolated one, rather than a sign of a network partition: fewer than a
/// quarter of the members have failed recently, the current failure included.
constexpr bool is_single_failure(std::size_t recently_failed, std::size_t present) noexcept {
  return 4 * recently_failed < recently_failed + present;
}

}  // namespace lifering::swim
