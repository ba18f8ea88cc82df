// The list of all threads' hazard pointers.
#include "ring/publication/hazard_pointers.hpp"

#include <utility>

namespace lifering::ring_detail {

namespace {

// The head of the list of all blocks. Blocks are added only at the head and are never removed, so
// any thread can walk the list at any time without a lock.
constinit std::atomic<hazard_block*> all_blocks{nullptr};

hazard_block* take_block() {
  for (hazard_block* block = all_blocks.load(std::memory_order_acquire); block != nullptr;
       block = block->next) {
    // The acquire pairs with the release in ~reader_registration. It ensures that the block's
    // previous thread has finished with the field `more` before we write to it.
    if (!block->taken.load(std::memory_order_relaxed) &&
        !block->taken.exchange(true, std::memory_order_acquire)) {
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

/// A thread-local object whose destructor frees the thread's blocks for use by other threads. If a
/// view was moved to another thread, its hazard pointer stays set until that view is released. The
/// block's next user skips such hazard pointers.
struct reader_registration {
  ~reader_registration() {
    hazard_block* block = std::exchange(hazard_pointers::own_blocks_, nullptr);
    while (block != nullptr) {
      hazard_block* more = std::exchange(block->more, nullptr);
      block->taken.store(false, std::memory_order_release);
      block = more;
    }
  }
};

hazard_pointer& hazard_pointers::claim_slowly() noexcept {
  // The destructor of some other thread-local object may take a view after this object has been
  // destroyed. That is safe, but the block that the thread then takes is never reused.
  thread_local const reader_registration registration;
  static_cast<void>(registration);

  hazard_block** link = &own_blocks_;
  while (*link != nullptr) {
    for (hazard_pointer& hazard : (*link)->hazards) {
      if (hazard.load(std::memory_order_acquire) == nullptr) {
        return hazard;
      }
    }
    link = &(*link)->more;
  }
  *link = take_block();
  return claim_slowly();
}

std::size_t hazard_pointers::blocks() noexcept {
  std::size_t count = 0;
  for (const hazard_block* block = all_blocks.load(std::memory_order_acquire); block != nullptr;
       block = block->next) {
    ++count;
  }
  return count;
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
