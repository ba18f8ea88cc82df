#include "common/log.hpp"

#include <array>
#include <cstdio>
#include <ctime>
#include <utility>

#include "common/json.hpp"

namespace programs {

std::string utc_now() {
  std::timespec now{};
  std::timespec_get(&now, TIME_UTC);
  std::tm parts{};
  std::array<char, 32> text{};
  std::strftime(text.data(), text.size(), "%FT%T.", gmtime_r(&now.tv_sec, &parts));
  return text.data() + std::to_string(1000 + now.tv_nsec / 1'000'000).substr(1) + 'Z';
}

lifering::log_sink json_log(std::string member_name) {
  return [name = std::move(member_name)](lifering::log_level level, std::string_view message) {
    const json entry{
        {"time", utc_now()}, {"level", to_string(level)}, {"member", name}, {"message", message}};
    std::fputs(json_line(entry).c_str(), stderr);
  };
}

}  // namespace programs
