// The hazard pointers of all threads, in one list for the whole process.
//
// Each thread that reads owns a block of hazard pointers; each holds the address of a state that
// must not be freed, or null. Blocks are never freed, only handed from a thread that ended to one
// that starts, so a writer can walk the list without a lock, and a view may be released by another
// thread than the one that took it. Like the heap, the list belongs to no particular ring.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <vector>

namespace lifering::ring_detail {

using hazard_pointer = std::atomic<const void*>;

/// One cache line of hazard pointers, normally written by one thread, and one line of links.
struct alignas(64) hazard_block {
  static constexpr std::size_t capacity = 8;

  std::array<hazard_pointer, capacity> hazards{};
  alignas(64) std::atomic<bool> taken{true};
  hazard_block* next = nullptr;  ///< In the list of all blocks; set before the block is published.
  hazard_block* more = nullptr;  ///< The same thread's next block; only that thread uses it.
};

class hazard_pointers {
 public:
  /// An empty hazard pointer of the calling thread. Wait-free and without allocation, but for the
  /// first call of a thread and when it holds eight views at once.
  static hazard_pointer& claim() noexcept {
    // Acquire: the hazard pointer may have been emptied by another thread, whose reads come before
    // ours of the same hazard pointer, and so before the reuse that a writer decides on seeing our
    // next store.
    if (own_blocks_ != nullptr &&
        own_blocks_->hazards[0].load(std::memory_order_acquire) == nullptr) [[likely]] {
      return own_blocks_->hazards[0];
    }
    return claim_slowly();
  }

  /// The addresses that are pinned, in no order, appended to `pinned`. Acquire loads.
  static void collect(std::vector<const void*>& pinned);

  /// Whether a hazard pointer protects that state. An acquire load for each hazard pointer.
  static bool any_points_to(const void* state) noexcept;

  /// The number of blocks allocated so far, by which a test sees that they are reused.
  static std::size_t blocks() noexcept;

 private:
  friend struct reader_registration;
  static hazard_pointer& claim_slowly() noexcept;

  static constinit thread_local hazard_block* own_blocks_
      __attribute__((tls_model("initial-exec")));
};

}  // namespace lifering::ring_detail
