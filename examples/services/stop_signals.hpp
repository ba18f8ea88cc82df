// Lets the main thread wait until the service has to end, and leave the cluster then.
#pragma once

#include <signal.h>
#include <unistd.h>

#include <future>
#include <iostream>
#include <lifering/cluster.hpp>
#include <memory>

/// Blocks SIGTERM and SIGINT for this thread and for all that it starts from now on. Make it before
/// the cluster, whose threads run your listeners and handlers with this thread's signal mask.
class stop_signals {
 public:
  stop_signals() {
    sigemptyset(&signals_);
    sigaddset(&signals_, SIGTERM);
    sigaddset(&signals_, SIGINT);
    pthread_sigmask(SIG_BLOCK, &signals_, nullptr);
  }

  void wait() const {
    int number = 0;
    sigwait(&signals_, &number);
  }

 private:
  sigset_t signals_;
};

/// A member also ends without a signal: when an operator runs `lifering leave`, or when another
/// process has its name. Its process would then stay unready for ever. This object sends it SIGTERM
/// instead, so that it ends in the usual way. Make it before `member.start()`.
class member_end {
 public:
  explicit member_end(lifering::cluster& member) : member_(member) {
    const auto promise = std::make_shared<std::promise<lifering::end_event>>();
    ended_ = promise->get_future();
    member.on_event([promise](const lifering::end_event& event) {
      promise->set_value(event);
      ::kill(::getpid(), SIGTERM);
    });
  }

  /// Leaves the cluster, unless the member has ended already. Returns the process's exit code: 1 if
  /// keys were lost or not handed over in time, and 2 if another process has our name.
  int leave() {
    static_cast<void>(member_.leave());  // The event has the outcome, whoever began the leave.
    const lifering::end_event event = ended_.get();
    if (!event.outcome) std::cerr << event.outcome.message << '\n';
    if (event.cause == lifering::end_cause::superseded) return 2;
    return event.outcome ? 0 : 1;
  }

 private:
  lifering::cluster& member_;
  std::future<lifering::end_event> ended_;
};
