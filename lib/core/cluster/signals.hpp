// SIGTERM and SIGINT for cluster::run(). Signals belong to the process, so all members share one
// handler. It refers to no member, and its state has no destructor, so it is safe during exit().
#pragma once

#include "base/system/descriptor.hpp"
#include "base/system/fork.hpp"

namespace lifering::cluster_detail {

/// Lives as long as a member. A signal is remembered, and the handler stays, until the last of
/// these is destroyed. A duplicate signal thus can't cut off the application's last requests.
///
/// The kernel discards an unhandled signal for the first process of a container. There the
/// constructor already installs the handler, unless the application has one.
class signal_memory {
 public:
  signal_memory();
  ~signal_memory();
  signal_memory(const signal_memory&) = delete;
  signal_memory& operator=(const signal_memory&) = delete;

 private:
  const base::fork_detector process_;
};

/// Lives as long as a call of run(). If no signal has arrived, the last of these restores the
/// previous handlers. Thread-safe.
class signal_watch {
 public:
  /// Replaces the current handlers with ours. A signal that is ignored stays ignored, as SIGINT is
  /// in a shell's background job.
  signal_watch();
  ~signal_watch();
  signal_watch(const signal_watch&) = delete;
  signal_watch& operator=(const signal_watch&) = delete;

  /// Replaces the handlers again if any signal_watch exists. A framework such as Crow installs its
  /// own on another thread, before it listens.
  static void retake_signals();
  /// Whether the calling thread blocks SIGTERM, as in a program that uses sigwait() or signalfd().
  static bool is_sigterm_blocked();

  bool has_signal() const;
  /// Blocks until a signal has arrived, or cancel() has been called. Returns has_signal().
  bool wait() const;
  void cancel() const;

 private:
  const base::descriptor canceled_;
};

}  // namespace lifering::cluster_detail
