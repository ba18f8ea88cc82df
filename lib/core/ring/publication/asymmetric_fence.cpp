// Implements the fence with the system call membarrier(2). Where that is not available, readers and
// writers both execute an ordinary full fence.
#include "ring/publication/asymmetric_fence.hpp"

#include <linux/membarrier.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <system_error>

namespace lifering::ring_detail {

constinit std::atomic<bool> asymmetric_fence::membarrier_works_{false};

namespace {

bool membarrier(int command) noexcept {
  return ::syscall(SYS_membarrier, command, 0U, 0) == 0;
}

bool register_process() noexcept {
  return membarrier(MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED);
}

bool fence_all_threads() noexcept {
  // A child made by fork() may have to register again.
  return membarrier(MEMBARRIER_CMD_PRIVATE_EXPEDITED) ||
         (errno == EPERM && register_process() && membarrier(MEMBARRIER_CMD_PRIVATE_EXPEDITED));
}

}  // namespace

void asymmetric_fence::prepare() noexcept {
  static const bool works = register_process() && fence_all_threads();
  membarrier_works_.store(works, std::memory_order_relaxed);
}

void asymmetric_fence::heavy() noexcept {
  full();
  if (membarrier_works_.load(std::memory_order_relaxed) && !fence_all_threads()) {
    // Readers rely on this barrier and omit their own fence. If it fails, we could free a state
    // that is in use, so we end the process instead.
    std::fprintf(stderr,
                 "lifering: aborting, because the membarrier system call worked at startup but now "
                 "fails: %s. Allow membarrier in the seccomp filter, or install the filter before "
                 "creating the first lifering object.\n",
                 std::generic_category().message(errno).c_str());
    std::abort();
  }
}

void asymmetric_fence::full() noexcept {
#if defined(__SANITIZE_THREAD__)
  // ThreadSanitizer doesn't understand fences; a read-modify-write has the same effect.
  static constinit std::atomic<unsigned> fence_substitute{0};
  fence_substitute.fetch_add(1, std::memory_order_seq_cst);
#else
  std::atomic_thread_fence(std::memory_order_seq_cst);
#endif
}

}  // namespace lifering::ring_detail
