// The list of all threads' hazard pointers.
#include "ring/publication/hazard_pointers.hpp"

#include <utility>

namespace lifering::ring_detail {

namespace {

// Grows at its head only and is never freed, so that it can be walked at any time.
constinit std::atomic<hazard_block*> all_blocks{nullptr};

hazard_block* take_block() {
  for (hazard_block* block = all_blocks.load(std::memory_order_acquire); block != nullptr;
       block = block->next) {
    // Acquire: pairs with the release in ~reader_registration, so that `more` is ours to write.
    if (!block->taken.load(std::memory_order_relaxed) &&
        !block->taken.exchange(true, std::memory_order_acquire)) {
      return block;
    }
  }
  auto* block = new hazard_block;
  block->next = all_blocks.load(std::memory_order_relaxed);
  // Release: a writer that finds the block finds it whole. Relaxed would do for a failed try.
  while (!all_blocks.compare_exchange_weak(block->next, block, std::memory_order_release,
                                           std::memory_order_relaxed)) {
  }
  return block;
}

/// Whether a predicate holds for the value of any hazard pointer. Acquire loads.
template <class Holds>
bool any_hazard(Holds holds) {
  for (const hazard_block* block = all_blocks.load(std::memory_order_acquire); block != nullptr;
       block = block->next) {
    for (const hazard_pointer& hazard : block->hazards) {
      if (holds(hazard.load(std::memory_order_acquire))) {
        return true;
      }
    }
  }
  return false;
}

}  // namespace

constinit thread_local hazard_block* hazard_pointers::own_blocks_ = nullptr;

/// Gives the thread's blocks back when it ends. Hazard pointers of views that moved to another
/// thread stay set until those views are released; the block's next owner skips them.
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
  // A view that is taken after this destructor ran, by the destructor of another thread-local
  // object, registers the thread anew, and that block is not handed on.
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

void hazard_pointers::collect(std::vector<const void*>& pinned) {
  any_hazard([&pinned](const void* state) {
    if (state != nullptr) {
      pinned.push_back(state);
    }
    return false;
  });
}

bool hazard_pointers::any_points_to(const void* state) noexcept {
  return any_hazard([state](const void* named) { return named == state; });
}

}  // namespace lifering::ring_detail
