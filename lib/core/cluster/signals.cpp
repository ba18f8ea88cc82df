#include "cluster/signals.hpp"

#include <poll.h>
#include <signal.h>
#include <sys/eventfd.h>

#include <atomic>
#include <mutex>

#include "base/system/stop_signal.hpp"

namespace lifering::cluster_detail {
namespace {

int open_eventfd() {
  return base::checked(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
}

/// Every function but the handler requires `mutex`.
class process_signals {
 public:
  static inline std::mutex mutex;
  static inline int members = 0;
  static inline int runs = 0;

  /// A forked child starts afresh, because it shares the eventfd with its parent.
  static void adopt_process() {
    if (process_ == ::getpid()) return;
    restore();
    members = runs = 0;
    arrived_ = -1;
    process_ = ::getpid();
  }

  static void take(bool replaces_handlers) {
    if (arrived_ < 0) arrived_ = open_eventfd();
    struct sigaction own {};
    own.sa_handler = on_signal;
    own.sa_flags = SA_RESTART;
    for (const int number : {SIGTERM, SIGINT}) {
      const struct sigaction current = action_for(number);
      if (current.sa_handler == on_signal || current.sa_handler == SIG_IGN) continue;
      if (current.sa_handler != SIG_DFL && !replaces_handlers) continue;
      previous(number) = current;
      ::sigaction(number, &own, nullptr);
    }
  }

  /// A handler that the application has installed in the meantime stays.
  static void restore() {
    for (const int number : {SIGTERM, SIGINT})
      if (action_for(number).sa_handler == on_signal)
        ::sigaction(number, &previous(number), nullptr);
    stop_.reset();
  }

  static void forget_signals() {
    if (eventfd_t count = 0; arrived_ >= 0) ::eventfd_read(arrived_, &count);
  }

  /// A descriptor that is readable once a signal has arrived. This needs no mutex.
  static int arrived() noexcept { return arrived_; }

 private:
  static void on_signal(int number) {
    const int saved_errno = errno;
    if (process_ != ::getpid()) {
      // A forked child has no member, so it reacts as it would have without us.
      ::sigaction(number, &previous(number), nullptr);
      ::raise(number);
    } else if (stop_.receive(number)) {
      // Ctrl-C also ends the reader of `program | tee log`, so the next line of output would end
      // the process in the middle of its leave.
      if (action_for(SIGPIPE).sa_handler == SIG_DFL) ::signal(SIGPIPE, SIG_IGN);
      ::eventfd_write(arrived_, 1);
    }
    errno = saved_errno;
  }

  static struct sigaction action_for(int number) {
    struct sigaction current {};
    ::sigaction(number, nullptr, &current);
    return current;
  }

  static struct sigaction& previous(int number) { return previous_[number == SIGINT ? 1 : 0]; }

  static inline std::atomic<pid_t> process_{0};
  /// An eventfd. It is never closed, because the handler may be running on another thread.
  static inline std::atomic<int> arrived_{-1};
  static inline base::stop_signal stop_;
  static inline struct sigaction previous_[2];
};

}  // namespace

signal_memory::signal_memory() {
  const std::lock_guard lock(process_signals::mutex);
  process_signals::adopt_process();
  if (::getpid() == 1) process_signals::take(false);
  ++process_signals::members;
}

signal_memory::~signal_memory() {
  if (process_.is_forked_child()) return;
  const std::lock_guard lock(process_signals::mutex);
  if (--process_signals::members > 0) return;
  process_signals::restore();
  process_signals::forget_signals();
}

signal_watch::signal_watch() : canceled_(open_eventfd()) {
  const std::lock_guard lock(process_signals::mutex);
  process_signals::take(true);
  ++process_signals::runs;
}

signal_watch::~signal_watch() {
  const std::lock_guard lock(process_signals::mutex);
  if (--process_signals::runs == 0 && !has_signal()) process_signals::restore();
}

void signal_watch::retake_signals() {
  const std::lock_guard lock(process_signals::mutex);
  if (process_signals::runs > 0) process_signals::take(true);
}

bool signal_watch::is_sigterm_blocked() {
  sigset_t blocked;
  ::pthread_sigmask(SIG_BLOCK, nullptr, &blocked);
  return ::sigismember(&blocked, SIGTERM) == 1;
}

bool signal_watch::has_signal() const {
  pollfd signal{process_signals::arrived(), POLLIN, 0};
  return ::poll(&signal, 1, 0) > 0;
}

bool signal_watch::wait() const {
  pollfd either[]{{process_signals::arrived(), POLLIN, 0}, {canceled_.get(), POLLIN, 0}};
  while (::poll(either, std::size(either), -1) <= 0) {  // A signal handler has interrupted it.
  }
  return has_signal();
}

void signal_watch::cancel() const {
  ::eventfd_write(canceled_.get(), 1);
}

}  // namespace lifering::cluster_detail
