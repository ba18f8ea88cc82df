// Reads commands from stdin and answers them.
#pragma once

#include <atomic>
#include <functional>
#include <string>
#include <thread>

#include "commands.hpp"
#include "output.hpp"

/// Has a thread of its own, so that a command which waits for the network delays no signal.
class console {
 public:
  /// `on_end` is called at most once, on the console's thread, when the input asks for the end.
  console(lifering::cluster& cluster, output& out, bool quit_on_eof,
          std::function<void(next_step)> on_end);

  /// Waits for the running command. Stop the cluster first, which cancels it.
  ~console();

  /// Starts no further command.
  void close() noexcept;

  /// The id of the command that asked for the end, or empty. Call it only after `on_end`.
  const std::string& last_id() const noexcept { return id_; }

 private:
  next_step read_input();
  next_step run_lines();

  lifering::cluster& cluster_;
  output& out_;
  const bool quit_on_eof_;
  std::string input_;
  std::string id_;
  bool skipping_ = false;  ///< In a line that is too long to be kept.
  std::atomic<bool> closed_ = false;
  const int wakeup_;
  std::thread thread_;
};
