// Writes lines to stdout from several threads, without mixing them.
#pragma once

#include <mutex>
#include <string_view>

/// If the reader of stdout stops reading, write() blocks until stop_blocking() is called. After
/// that call, lines that can't be written immediately are dropped. If writes fail, as on a full
/// disk, lines are lost and one warning is printed on stderr.
class output {
 public:
  /// Writes whole lines, and returns false if any of them was lost. Any thread may call this.
  bool write(std::string_view lines);

  /// Makes all calls of write() stop blocking. Any thread, and a signal handler, may call this.
  static void stop_blocking() noexcept;

 private:
  bool write_all(std::string_view text);

  std::mutex mutex_;
  bool is_mid_line_ = false;  ///< The last write stopped in the middle of a line.
  bool has_warned_ = false;   ///< Lost lines have been reported, and no write has succeeded since.
};
