// Lines on stdout, whole and in order, from several threads.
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
  bool in_line_ = false;  ///< The end of a line was lost.
  bool losing_ = false;
};
