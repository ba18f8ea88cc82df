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

/// Writes at most one line of each `Kind` per `pause`. The next line of that kind says how many
/// were left out in between. `Kind` is an enumeration whose last value is `count_`. Not
/// thread-safe.
template <class Kind>
class limited_log {
 public:
  static constexpr duration pause = std::chrono::seconds(10);

  explicit limited_log(logger to) : to_(std::move(to)) {}

  /// `make_line` makes the text, and is called only if the line is written.
  template <class MakeLine>
  void operator()(Kind kind, log_level level, time_point now, MakeLine make_line) {
    if (!to_.enabled(level)) return;
    row& known = rows_[static_cast<std::size_t>(kind)];
    if (known.was_written && now - known.last < pause) {
      ++known.left_out;
      return;
    }
    std::string line = make_line();
    if (known.left_out != 0) {
      line += " (and " + std::to_string(known.left_out) + " such lines since the last one)";
    }
    known = {true, now, 0};
    to_(level, line);
  }

 private:
  struct row {
    bool was_written = false;
    time_point last{};
    std::uint64_t left_out = 0;
  };

  logger to_;
  std::array<row, static_cast<std::size_t>(Kind::count_)> rows_{};
};

}  // namespace lifering::base
