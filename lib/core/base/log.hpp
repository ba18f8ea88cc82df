// The logger. There is no global one: it is passed to the code that logs. The directories swim,
// wire and ring never log.
#pragma once

#include <atomic>
#include <chrono>
#include <lifering/cluster/options.hpp>
#include <memory>
#include <string_view>
#include <utility>

#include "base/text.hpp"

namespace lifering::base {

/// Writes a line to stderr, with the time in UTC, the level and the member's name in front. Blocks
/// for as long as stderr does.
void write_to_stderr(std::chrono::system_clock::time_point time, log_level level,
                     std::string_view name, std::string_view line);

/// Passes the lines at or above a threshold to a sink. Control bytes are escaped, so each call
/// makes exactly one line. Copies share the threshold. In a cluster the sink is the input of a
/// queue (see cluster/log_queue.hpp), so any thread may log, and logging never blocks.
class logger {
 public:
  logger() = default;
  logger(log_sink sink, log_level threshold)
      : sink_(std::move(sink)), threshold_(std::make_shared<std::atomic<log_level>>(threshold)) {}

  bool enabled(log_level level) const noexcept { return sink_ && level >= *threshold_; }

  /// Sets the lowest level that is logged. May be called from any thread.
  void set_threshold(log_level level) const noexcept {
    if (threshold_) *threshold_ = level;
  }

  void operator()(log_level level, std::string_view line) const {
    if (enabled(level)) sink_(level, in_one_line(line));
  }

 private:
  log_sink sink_;
  std::shared_ptr<std::atomic<log_level>> threshold_;
};

}  // namespace lifering::base
