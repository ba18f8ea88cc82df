// How every thread of the library is started.
#pragma once

#include <pthread.h>
#include <signal.h>

#include <string>
#include <string_view>
#include <thread>
#include <utility>

namespace lifering::base {

/// Blocks all signals on the calling thread while it lives. A new thread inherits that mask.
class signals_blocked {
 public:
  signals_blocked() {
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before_);
  }
  ~signals_blocked() { pthread_sigmask(SIG_SETMASK, &before_, nullptr); }
  signals_blocked(const signals_blocked&) = delete;
  signals_blocked& operator=(const signals_blocked&) = delete;

 private:
  sigset_t before_{};
};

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
