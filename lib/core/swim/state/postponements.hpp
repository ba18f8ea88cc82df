// The bound on how often a deadline is postponed because our own process was not running.
#pragma once

#include <cstdint>

namespace lifering::swim {

/// Counts how often one deadline was postponed, and limits that. We postpone a deadline when our
/// process wakes late, since the awaited response may lie unread in the socket. Without a limit, a
/// process that always wakes late, as under a CPU quota, would never detect a failure. The limit is
/// safe because we read the socket at each wake-up: a peer that sends nothing during several of
/// them is really unresponsive. Evidence: the scenario cpu-quota.
class postponements {
 public:
  /// Counts a postponement. Returns false if there have been too many, and the deadline must stay.
  bool allow_another() noexcept {
    if (count_ == limit) return false;
    ++count_;
    return true;
  }

  static constexpr std::uint8_t limit = 6;  ///< The most times that one deadline is postponed.

 private:
  std::uint8_t count_ = 0;
};

}  // namespace lifering::swim
