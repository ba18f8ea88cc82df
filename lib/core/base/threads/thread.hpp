// How every thread of the library is started, and which signals it blocks.
#pragma once

#include <pthread.h>
#include <signal.h>

#include <string>
#include <string_view>
#include <thread>
#include <utility>

namespace lifering::base {

/// A set of blocked signals.
class signal_mask {
 public:
  /// Returns the signal mask of the calling thread. An object that runs the application's code
  /// saves this mask in its constructor, and runs that code with it. With the library's mask, a
  /// subprocess started by that code would inherit a blocked SIGTERM, and could not be ended by it.
  static signal_mask of_this_thread() noexcept {
    signal_mask mask;
    pthread_sigmask(SIG_SETMASK, nullptr, &mask.blocked_);
    return mask;
  }

  /// The mask for threads that run only our code. It blocks every signal except those that report a
  /// fault of the thread itself. If one of these is blocked, the system ends the process without
  /// calling the application's crash handler.
  ///
  /// The timers of CPU profilers also signal the running thread. If that thread blocked SIGPROF or
  /// SIGVTALRM, another thread would receive the signal and be charged for the CPU time. System
  /// calls on the library's threads must therefore tolerate EINTR.
  static signal_mask of_library() noexcept {
    signal_mask mask;
    sigfillset(&mask.blocked_);
    for (const int number : {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGTRAP, SIGSYS, SIGPROF, SIGVTALRM})
      sigdelset(&mask.blocked_, number);
    return mask;
  }

  /// Gives this mask to the calling thread, and returns the one that it had.
  signal_mask apply() const noexcept {
    signal_mask before;
    pthread_sigmask(SIG_SETMASK, &blocked_, &before.blocked_);
    return before;
  }

 private:
  signal_mask() = default;

  sigset_t blocked_{};
};

/// Sets the signal mask of the calling thread, and restores the previous mask in its destructor.
class scoped_signal_mask {
 public:
  explicit scoped_signal_mask(const signal_mask& mask) : before_(mask.apply()) {}
  ~scoped_signal_mask() { before_.apply(); }
  scoped_signal_mask(const scoped_signal_mask&) = delete;
  scoped_signal_mask& operator=(const scoped_signal_mask&) = delete;

 private:
  const signal_mask before_;  ///< The mask that the destructor restores.
};

/// Keeps the calling thread from raising SIGPIPE while this object exists. Use it on threads that
/// may have SIGPIPE unblocked, around calls into libraries that write to sockets without
/// MSG_NOSIGNAL.
class sigpipe_suppressed {
 public:
  sigpipe_suppressed() {
    sigemptyset(&sigpipe_);
    sigaddset(&sigpipe_, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &sigpipe_, &before_);
  }
  ~sigpipe_suppressed() {
    if (sigismember(&before_, SIGPIPE) == 1) return;
    const timespec zero_timeout{};
    sigtimedwait(&sigpipe_, nullptr, &zero_timeout);  // Discards a pending SIGPIPE.
    pthread_sigmask(SIG_UNBLOCK, &sigpipe_, nullptr);
  }
  sigpipe_suppressed(const sigpipe_suppressed&) = delete;
  sigpipe_suppressed& operator=(const sigpipe_suppressed&) = delete;

 private:
  sigset_t sigpipe_{};
  sigset_t before_{};  ///< The thread's signal mask before we blocked SIGPIPE.
};

/// Starts a thread that calls `work()` with that mask, and shows the first 15 bytes of `name` in
/// `top` and in debuggers. Throws std::system_error if the system can't create a thread.
template <class Work>
[[nodiscard]] std::jthread start_thread(std::string_view name, const signal_mask& mask, Work work) {
  constexpr std::size_t max_name = 15;
  // Block signals while creating the thread, which inherits that state and then applies `mask`
  // itself. Applying `mask` here instead could unblock signals that the calling thread must keep
  // blocked.
  const scoped_signal_mask inherited_by_the_thread(signal_mask::of_library());
  return std::jthread(
      [name = std::string(name.substr(0, max_name)), mask, work = std::move(work)]() mutable {
        pthread_setname_np(pthread_self(), name.c_str());
        mask.apply();
        work();
      });
}

/// Starts a thread that runs only our code, and so has signal_mask::of_library().
template <class Work>
[[nodiscard]] std::jthread start_thread(std::string_view name, Work work) {
  return start_thread(name, signal_mask::of_library(), std::move(work));
}

}  // namespace lifering::base
