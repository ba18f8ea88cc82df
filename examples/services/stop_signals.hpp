// Lets the main thread wait for the signal to stop.
#pragma once

#include <signal.h>
#include <unistd.h>

#include <lifering/cluster.hpp>
#include <variant>

/// Blocks SIGTERM and SIGINT for this thread and for all that it starts from now on.
class stop_signals {
 public:
  stop_signals() {
    sigemptyset(&signals_);
    sigaddset(&signals_, SIGTERM);
    sigaddset(&signals_, SIGINT);
    pthread_sigmask(SIG_BLOCK, &signals_, nullptr);
  }

  /// Whether one of the signals has arrived, so that wait() would return at once.
  bool is_pending() const {
    sigset_t pending;
    sigpending(&pending);
    return sigismember(&pending, SIGTERM) == 1 || sigismember(&pending, SIGINT) == 1;
  }

  void wait() const {
    int number = 0;
    sigwait(&signals_, &number);
  }

 private:
  sigset_t signals_;
};

/// A member whose name another process still has stops for good, as after a forced deletion of its
/// pod. Its process would then stay unready for ever. This function sends it SIGTERM instead, so
/// that it ends and its supervisor starts it again. Call it before `member.start()`.
inline void stop_when_superseded(lifering::cluster& member) {
  member.on_event([](const lifering::event& happened) {
    const auto* change = std::get_if<lifering::member_event>(&happened);
    if (change != nullptr && change->kind == lifering::event_kind::superseded)
      ::kill(::getpid(), SIGTERM);
  });
}
