// Reads commands from stdin and answers them.
#pragma once

#include <atomic>
#include <functional>
#include <string>
#include <thread>

#include "commands.hpp"
#include "output.hpp"

/// Runs on a thread of its own, so that a command which waits for the network doesn't delay the
/// handling of signals.
class console {
 public:
  /// `on_end` is called at most once, on the console's thread, after `leave`, `quit`, or the end of
  /// stdin if `quit_on_eof` is set.
  console(lifering::cluster& cluster, output& out, bool quit_on_eof,
          std::function<void(next_step)> on_end);

  /// Waits for the running command. Stop the cluster first, which cancels it.
  ~console();

  /// Starts no further command.
  void close() noexcept;

  /// The id of the `leave` or `quit` command, or empty. Call it only after `on_end`.
  const std::string& last_id() const noexcept { return id_; }

 private:
  next_step read_input();
  next_step run_lines();

  lifering::cluster& cluster_;
  output& out_;
  const bool quit_on_eof_;
  std::string input_;
  std::string id_;
  bool skipping_ = false;  ///< The current line is too long, and is being discarded.
  std::atomic<bool> closed_ = false;
  const int wakeup_;
  std::thread thread_;
};
