// A logger that is passed down explicitly. swim, wire and ring don't log.
#pragma once

#include <atomic>
#include <lifering/options.hpp>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "base/text.hpp"

namespace lifering::base {

/// Writes lines to stderr through spdlog, with UTC time, level and `name`. Every call makes a sink
/// of its own; nothing is registered globally.
log_sink stderr_sink(const std::string& name);

/// A sink and a threshold. Control bytes are escaped, so each call makes exactly one line. Copies
/// share both, and calls on one sink must not overlap.
class logger {
 public:
  logger() = default;
  logger(log_sink sink, log_level threshold)
      : sink_(std::move(sink)), threshold_(std::make_shared<std::atomic<log_level>>(threshold)) {}

  bool enabled(log_level level) const noexcept { return sink_ && level >= *threshold_; }

  /// Safe from any thread.
  void set_threshold(log_level level) const noexcept {
    if (threshold_) *threshold_ = level;
  }

  void operator()(log_level level, std::string_view line) const {
    if (!enabled(level)) return;
    try {
      sink_(level, in_one_line(line));
    } catch (...) {  // The sink has failed, and there is nowhere else to report that.
    }
  }

 private:
  log_sink sink_;
  std::shared_ptr<std::atomic<log_level>> threshold_;
};

}  // namespace lifering::base
