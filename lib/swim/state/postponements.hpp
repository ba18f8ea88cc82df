// The bound on how often a deadline is postponed because our own process was not running.
#pragma once

#include <cstdint>

namespace lifering::swim {

/// When our process wakes late, the answer that we wait for may lie unread in the socket's buffer,
/// so deadlines move. But a process under a CPU quota wakes late every time, and would never reach
/// any deadline. After each wake-up it does read its socket, though. So a peer that has stayed
/// silent through several wake-ups is really silent, and each deadline is postponed only that
/// often.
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
