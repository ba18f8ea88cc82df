// A rate-limited logger. It is for log lines that a packet can cause, so that nobody on the network
// can flood the log.
#pragma once

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>

#include "base/log.hpp"
#include "base/time.hpp"

namespace lifering::base {

/// Writes at most one line of each `Kind` per `interval`. The next line of that kind reports how
/// many were suppressed in between. `Kind` is an enumeration whose last value is `count_`. Not
/// thread-safe.
template <class Kind>
class limited_log {
 public:
  static constexpr duration interval = std::chrono::seconds(10);

  explicit limited_log(logger log) : log_(std::move(log)) {}

  /// `make_line` returns the text, and is called only if the line is written.
  template <class MakeLine>
  void operator()(Kind kind, log_level level, time_point now, MakeLine make_line) {
    if (!log_.enabled(level)) return;
    auto& [quiet_until, suppressed] = kinds_[static_cast<std::size_t>(kind)];
    if (now < quiet_until) {
      ++suppressed;
      return;
    }
    quiet_until = now + interval;
    std::string line = make_line();
    if (const auto count = std::exchange(suppressed, 0))
      line += " (" + std::to_string(count) + " similar messages suppressed)";
    log_(level, line);
  }

 private:
  struct kind_state {
    time_point quiet_until = time_point::min();  ///< Lines of this kind are left out until then.
    std::uint64_t suppressed = 0;  ///< Lines that were left out since the last written one.
  };

  logger log_;
  std::array<kind_state, static_cast<std::size_t>(Kind::count_)> kinds_{};
};

}  // namespace lifering::base
