#include "common/log.hpp"

#include <poll.h>
#include <unistd.h>

#include <string>

namespace programs {

void write_line(int descriptor, std::string_view line) {
  const std::string text = std::string(line) + '\n';
  pollfd room{descriptor, POLLOUT, 0};
  if (::poll(&room, 1, 1000) <= 0) return;
  [[maybe_unused]] const auto written = ::write(descriptor, text.data(), text.size());
}

}  // namespace programs
