// Writes lines to stdout from several threads, without mixing them.
#pragma once

#include <mutex>
#include <string_view>

/// A reader that stops reading blocks the writing thread until abandon(); after that, lines that
/// can't be written at once are dropped. If writes fail, as on a full disk, lines are lost and
/// stderr gets one warning.
class output {
 public:
  /// Writes whole lines; false if any of them was lost. Safe from any thread.
  bool write(std::string_view lines);

  /// Makes write() stop blocking. Safe from any thread and from a signal handler.
  static void abandon() noexcept;

 private:
  bool write_all(std::string_view text);

  std::mutex mutex_;
  bool in_line_ = false;  ///< The last write stopped in the middle of a line.
  bool losing_ = false;   ///< The warning was printed, and no write has succeeded since.
};
