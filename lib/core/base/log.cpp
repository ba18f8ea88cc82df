#include "base/log.hpp"

#include <spdlog/pattern_formatter.h>
#include <unistd.h>

#include <array>

namespace lifering::base {

void write_to_stderr(std::chrono::system_clock::time_point time, log_level level,
                     std::string_view name, std::string_view line) {
  constexpr std::array levels{spdlog::level::debug, spdlog::level::info, spdlog::level::warn,
                              spdlog::level::err, spdlog::level::off};  // Indexed by log_level.
  const auto named_level = levels.at(static_cast<std::size_t>(level));
  spdlog::pattern_formatter format("%Y-%m-%dT%H:%M:%S.%eZ %l %n: %v",
                                   spdlog::pattern_time_type::utc);
  spdlog::memory_buf_t text;
  format.format({time, {}, {name.data(), name.size()}, named_level, {line.data(), line.size()}},
                text);
  // Call write(2) directly instead of using spdlog's sinks, which go through stdio. A thread that
  // blocks in stdio holds the lock of stderr, and exit() would hang waiting for that lock.
  for (std::string_view rest(text.data(), text.size()); !rest.empty();) {
    const auto written = ::write(STDERR_FILENO, rest.data(), rest.size());
    if (written <= 0) return;
    rest.remove_prefix(static_cast<std::size_t>(written));
  }
}

}  // namespace lifering::base
