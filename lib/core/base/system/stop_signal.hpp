// The rule for repeated SIGTERM and SIGINT that cluster::run() and the programs share.
#pragma once

#include <signal.h>
#include <time.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>

namespace lifering::base {

/// One request to stop often arrives as several signals, because timeout(1) and npm pass on a
/// signal that the terminal has already delivered. So a repeated SIGTERM changes nothing, and only
/// a SIGINT more than a second after the first signal ends the process. Safe in a signal handler.
class stop_signal {
 public:
  /// Applies the rule to a SIGTERM or SIGINT, and returns whether it is the first signal.
  bool receive(int number) noexcept {
    timespec time{};
    ::clock_gettime(CLOCK_MONOTONIC, &time);
    const std::int64_t now_ms = std::int64_t{time.tv_sec} * 1000 + time.tv_nsec / 1'000'000;
    std::int64_t first_ms = none;
    if (first_ms_.compare_exchange_strong(first_ms, now_ms)) return true;
    if (number == SIGINT && now_ms - first_ms > 1000) ::_exit(128 + number);
    return false;
  }

  /// Forgets the signals so far.
  void reset() noexcept { first_ms_ = none; }

 private:
  static constexpr std::int64_t none = -1;
  std::atomic<std::int64_t> first_ms_{none};
};

}  // namespace lifering::base
