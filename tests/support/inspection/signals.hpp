// Lets a test tell whose signal mask a thread has.
#pragma once

#include <pthread.h>
#include <signal.h>

#include <set>

namespace lifering_test {

/// The signals that the calling thread blocks.
inline std::set<int> blocked_signals() {
  sigset_t mask;
  pthread_sigmask(SIG_SETMASK, nullptr, &mask);
  std::set<int> blocked;
  for (int number = 1; number <= SIGRTMAX; ++number)
    if (sigismember(&mask, number) == 1) blocked.insert(number);
  return blocked;
}

/// Returns `make()`, which is called while this thread blocks that signal and no other.
template <class Make>
auto made_while_blocking(int number, const Make& make) {
  struct restored {
    ~restored() { pthread_sigmask(SIG_SETMASK, &mask, nullptr); }
    sigset_t mask;
  } before{};
  sigset_t only;
  sigemptyset(&only);
  sigaddset(&only, number);
  pthread_sigmask(SIG_SETMASK, &only, &before.mask);
  return make();
}

}  // namespace lifering_test
