#include "base/log.hpp"

#include <spdlog/pattern_formatter.h>
#include <unistd.h>

namespace lifering::base {
namespace {

spdlog::level::level_enum to_spdlog(log_level level) noexcept {
  switch (level) {
    case log_level::debug:
      return spdlog::level::debug;
    case log_level::info:
      return spdlog::level::info;
    case log_level::warning:
      return spdlog::level::warn;
    case log_level::error:
      return spdlog::level::err;
    case log_level::off:
      break;
  }
  return spdlog::level::off;
}

}  // namespace

void write_to_stderr(std::chrono::system_clock::time_point time, log_level level,
                     std::string_view name, std::string_view line) {
  spdlog::pattern_formatter format("%Y-%m-%dT%H:%M:%S.%eZ %l %n: %v",
                                   spdlog::pattern_time_type::utc);
  spdlog::memory_buf_t text;
  format.format(
      {time, {}, {name.data(), name.size()}, to_spdlog(level), {line.data(), line.size()}}, text);
  // spdlog's own sinks write through stdio. A thread that is blocked there holds the lock of the
  // stream, and exit() would wait for that lock.
  for (std::string_view rest(text.data(), text.size()); !rest.empty();) {
    const auto written = ::write(STDERR_FILENO, rest.data(), rest.size());
    if (written <= 0) return;
    rest.remove_prefix(static_cast<std::size_t>(written));
  }
}

}  // namespace lifering::base
