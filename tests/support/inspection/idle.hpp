// Detects a thread that spins instead of waiting.
#pragma once

#include <chrono>
#include <ctime>
#include <thread>

namespace lifering_test {

/// Sleeps for 300 ms, and returns whether the process has used less than 20 ms of CPU time.
inline bool is_process_idle() {
  const std::clock_t before = std::clock();
  std::this_thread::sleep_for(std::chrono::milliseconds(300));
  return std::clock() - before < CLOCKS_PER_SEC / 50;
}

}  // namespace lifering_test
