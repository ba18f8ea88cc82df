// Waits for a condition, with a deadline.
#pragma once

#include <chrono>
#include <thread>

namespace lifering_test {

/// Polls until the condition holds. Returns false after a minute, which is generous: ten
/// processes may share one busy core.
bool eventually(auto holds) {
  const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(60);
  while (!holds()) {
    if (std::chrono::steady_clock::now() > end) return false;
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  return true;
}

}  // namespace lifering_test
