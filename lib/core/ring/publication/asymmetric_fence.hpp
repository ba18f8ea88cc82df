// A pair of memory fences: a very cheap one for readers, which run often, and an expensive one for
// the writer, which runs rarely.
//
// A reader stores its hazard pointer and then loads the current state again. A writer stores the
// new state and then loads the hazard pointers (see publication.hpp). CPUs may execute a load
// before an earlier store has become visible, so normally both sides need a full fence, which would
// add about 2 ns to every lookup.
//
// With Linux's membarrier(2), only the writer pays. The kernel makes every running thread of the
// process execute a full fence. A reader then only has to keep the compiler from reordering.
#pragma once

#include <atomic>

namespace lifering::ring_detail {

class asymmetric_fence {
 public:
  /// Registers the process for membarrier. It must be called before the first reader runs, and may
  /// be called again.
  static void prepare() noexcept;

  /// The reader's cheap fence. From the point of view of a thread that calls heavy(), the reader's
  /// stores before this fence take effect before its loads after it.
  static void light() noexcept {
    if (membarrier_works_.load(std::memory_order_relaxed)) [[likely]] {
      std::atomic_signal_fence(std::memory_order_seq_cst);
    } else {
      full();
    }
  }

  /// The writer's fence. It costs a system call.
  static void heavy() noexcept;

  /// An ordinary full fence, which both sides use if membarrier is not available.
  static void full() noexcept;

 private:
  // Whether the system supports membarrier(2). Until prepare() has found that out, it is false,
  // which is safe: readers then execute a full fence, which is only slower.
  static constinit std::atomic<bool> membarrier_works_;
};

}  // namespace lifering::ring_detail
