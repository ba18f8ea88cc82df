// Separates the threads that log from the sink, which may block.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/cluster/options.hpp>
#include <memory>
#include <string>

namespace lifering::cluster_detail {

/// A bounded queue of log lines, and the thread "lifering-log" that passes them to the sink. Adding
/// a line never waits for the sink: if the queue is full, the line is dropped and counted.
///
/// Each member has its own queue, so that one blocked sink doesn't hold up the logs of other
/// members. The thread exists only while there are lines, so idle members don't each keep a thread.
///
/// spdlog's asynchronous logger is not used, because its destructor waits for a blocked sink for
/// ever. Thread-safe. In a forked child, every function does nothing.
class log_queue {
 public:
  /// The limit of the queue, which is enough for about two thousand lines.
  static constexpr std::size_t max_bytes = 256 << 10;

  /// If a call of the sink lasts longer than this, flush() and close() stop waiting for it.
  static constexpr std::chrono::seconds sink_timeout{2};

  /// If `sink` is empty, the lines go to stderr, marked with `name`.
  log_queue(log_sink sink, const std::string& name);

  ~log_queue() { close(); }
  log_queue(const log_queue&) = delete;
  log_queue& operator=(const log_queue&) = delete;

  /// A sink that adds its lines to this queue. It may outlive the queue, and then does nothing.
  log_sink input() const;

  /// Waits until the sink has received all lines, but for no longer than `sink_timeout`.
  void flush() const;

  /// Calls flush(), discards the lines that are left, and accepts no more. If the sink is still
  /// running, waits for it to return, unless that takes longer than `sink_timeout`.
  void close();

  /// How many lines were dropped because the queue was full.
  std::uint64_t dropped() const;

 private:
  struct state;
  const std::shared_ptr<state> state_;  ///< Shared with the thread, which may outlive this object.
};

}  // namespace lifering::cluster_detail
