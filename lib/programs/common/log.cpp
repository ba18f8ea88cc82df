#include "common/log.hpp"

#include <poll.h>
#include <unistd.h>

#include <array>
#include <ctime>
#include <utility>

#include "common/json.hpp"

namespace programs {

std::string utc_now() {
  ::timespec now{};
  ::timespec_get(&now, TIME_UTC);
  std::tm parts{};
  std::array<char, 32> text{};
  std::strftime(text.data(), text.size(), "%FT%T.", gmtime_r(&now.tv_sec, &parts));
  return text.data() + std::to_string(1000 + now.tv_nsec / 1'000'000).substr(1) + 'Z';
}

void write_line(int descriptor, std::string_view line, std::chrono::milliseconds patience) {
  const std::string text = std::string(line) + '\n';
  pollfd room{descriptor, POLLOUT, 0};
  if (::poll(&room, 1, static_cast<int>(patience.count())) <= 0) return;
  [[maybe_unused]] const auto written = ::write(descriptor, text.data(), text.size());
}

lifering::log_sink json_log(std::string member_name) {
  return [name = std::move(member_name)](lifering::log_level level, std::string_view message) {
    const json entry{
        {"time", utc_now()}, {"level", to_string(level)}, {"member", name}, {"message", message}};
    // A sink may block: the library queues the lines meanwhile, and counts those that it drops.
    write_line(STDERR_FILENO, json_text(entry), std::chrono::milliseconds(-1));
  };
}

}  // namespace programs
