// How every thread of the library is started.
#pragma once

#include <pthread.h>

#include <string>
#include <string_view>
#include <thread>
#include <utility>

#include "base/signals_blocked.hpp"

namespace lifering::base {

/// Starts a thread that calls `work()`. It blocks all signals, so that the application's handlers
/// never run on it, and shows the first 15 bytes of `name` in `top` and in debuggers. Throws
/// std::system_error if the system has no thread to spare.
template <class Work>
[[nodiscard]] std::jthread start_thread(std::string_view name, Work work) {
  constexpr std::size_t name_max = 15;
  const signals_blocked inherited_by_the_thread;
  return std::jthread(
      [name = std::string(name.substr(0, name_max)), work = std::move(work)]() mutable {
        pthread_setname_np(pthread_self(), name.c_str());
        work();
      });
}

}  // namespace lifering::base
