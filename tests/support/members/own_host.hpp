// A loopback address for each test process.
#pragma once

#include <unistd.h>

#include <string>

namespace lifering_test {

/// An address that no other test uses. A port that is free on it therefore stays free, for a
/// restart or as a place where nobody listens.
inline std::string own_host() {
#if defined(__linux__)
  const auto number = static_cast<unsigned>(::getpid());  // 127/8 is loopback as a whole.
  return "127.0." + std::to_string(1 + number / 254 % 254) + '.' + std::to_string(1 + number % 254);
#else
  return "127.0.0.1";
#endif
}

}  // namespace lifering_test
