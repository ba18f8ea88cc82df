// Keeps the application's signal handlers off the library's threads.
#pragma once

#include <pthread.h>
#include <signal.h>

namespace lifering::base {

/// Blocks all signals on the calling thread while the object lives. A new thread inherits the
/// signal mask of the thread that starts it, so start every thread of the library within such a
/// scope.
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

}  // namespace lifering::base
