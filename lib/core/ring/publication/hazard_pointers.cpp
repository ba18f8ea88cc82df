// The list of all threads' hazard pointers.
#include "ring/publication/hazard_pointers.hpp"

#include <utility>

namespace lifering::ring_detail {

namespace {

// The head of the list of all blocks. Blocks are added only at the head and are never removed, so
// any thread can walk the list at any time without a lock.
constinit std::atomic<hazard_block*> all_blocks{nullptr};

/// Reuses a block of a thread that has ended, or else allocates one.
hazard_block* take_block() {
  for (hazard_block* block = all_blocks.load(std::memory_order_acquire); block != nullptr;
       block = block->next) {
    // The acquire pairs with the release in ~reader_registration. It ensures that the block's
    // previous thread has finished with the field `next_of_thread` before we write to it.
    if (!block->is_in_use.load(std::memory_order_relaxed) &&
        !block->is_in_use.exchange(true, std::memory_order_acquire)) {
      return block;
    }
  }
  auto* block = new hazard_block;
  block->next = all_blocks.load(std::memory_order_relaxed);
  // The release ensures that a thread which finds the block in the list sees it fully initialized.
  while (!all_blocks.compare_exchange_weak(block->next, block, std::memory_order_release,
                                           std::memory_order_relaxed)) {
  }
  return block;
}

}  // namespace

constinit thread_local hazard_block* hazard_pointers::own_blocks_ = nullptr;

/// A thread-local object whose destructor, when the thread ends, makes the thread's blocks of
/// hazard pointers available to other threads. A pointer in them may still be set, for a ring_view
/// that was moved to another thread. The block's next user skips that pointer until it is cleared.
struct reader_registration {
  ~reader_registration() {
    hazard_block* block = std::exchange(hazard_pointers::own_blocks_, nullptr);
    while (block != nullptr) {
      hazard_block* next = std::exchange(block->next_of_thread, nullptr);
      block->is_in_use.store(false, std::memory_order_release);
      block = next;
    }
  }
};

hazard_pointer& hazard_pointers::find_unused_slowly() noexcept {
  // This object's destructor releases the thread's blocks when the thread ends. If the destructor
  // of another thread-local object reads a ring even later, the thread takes a new block that is
  // never released. That is a harmless leak.
  thread_local const reader_registration registration;
  static_cast<void>(registration);

  hazard_block** link = &own_blocks_;
  while (*link != nullptr) {
    for (hazard_pointer& hazard : (*link)->hazards) {
      if (hazard.load(std::memory_order_acquire) == nullptr) {
        return hazard;
      }
    }
    link = &(*link)->next_of_thread;
  }
  *link = take_block();
  return find_unused_slowly();
}

bool hazard_pointers::any_points_to(const void* state) noexcept {
  for (const hazard_block* block = all_blocks.load(std::memory_order_acquire); block != nullptr;
       block = block->next) {
    for (const hazard_pointer& hazard : block->hazards) {
      if (hazard.load(std::memory_order_acquire) == state) return true;
    }
  }
  return false;
}

}  // namespace lifering::ring_detail
