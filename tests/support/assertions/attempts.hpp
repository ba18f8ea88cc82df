// Bounds on real time that a busy machine can't break.
#pragma once

#include <chrono>

namespace lifering_test {

/// Runs `attempt`, which returns the time that it has measured, until that is below the bound, and
/// five times at most. Load on the machine may spoil one attempt, but a defect spoils all.
bool best_time_is_below(std::chrono::steady_clock::duration bound, auto attempt) {
  for (int attempts = 0; attempts < 5; ++attempts) {
    if (attempt() < bound) return true;
  }
  return false;
}

}  // namespace lifering_test
