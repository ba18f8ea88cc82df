// Runs an io_context until a condition holds. Tests wait for a condition, never for a fixed time.
// The timeout only makes a test fail instead of hanging.
#pragma once

#include <asio/io_context.hpp>
#include <chrono>

#include "net/virtual_time.hpp"

namespace lifering::net::test {

inline constexpr std::chrono::seconds wait_timeout{20};

/// Runs one handler, or waits a moment for one. Virtual time passes only while none is ready.
inline void run_one(asio::io_context& context) {
  context.restart();
  if (!virtual_time::is_active()) {
    context.run_one_for(std::chrono::milliseconds(100));
  } else if (context.poll_one() == 0) {
    virtual_time::tick();
  }
}

/// Returns false if the condition never became true.
template <class Condition>
bool run_until(asio::io_context& context, Condition&& condition) {
  const auto limit = std::chrono::steady_clock::now() + wait_timeout;
  while (!condition()) {
    if (std::chrono::steady_clock::now() >= limit) return false;
    run_one(context);
  }
  return true;
}

}  // namespace lifering::net::test
