// The hazard pointers of all threads, in one list for the whole process.
//
// A hazard pointer holds either null or the address of a state that a reader is using, and that a
// writer must therefore not free. Each reading thread has a block of them. When a thread ends, its
// block is passed on to a later thread instead of being freed. So a writer can walk the list
// without a lock, and a view can be released by another thread than the one that took it. All rings
// of the process share the list.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>

namespace lifering::ring_detail {

using hazard_pointer = std::atomic<const void*>;

/// The hazard pointers of one thread, which fill one cache line. The other fields lie on a second
/// cache line, so that changing them doesn't slow that thread down.
struct alignas(64) hazard_block {
  static constexpr std::size_t capacity = 8;

  std::array<hazard_pointer, capacity> hazards{};
  alignas(64) std::atomic<bool> is_in_use{true};  ///< Whether a running thread has this block.

  /// The next block in the list of all blocks. It is set before this block enters the list.
  hazard_block* next = nullptr;
  /// The next block of the same thread. Only that thread uses this field.
  hazard_block* next_of_thread = nullptr;
};

class hazard_pointers {
 public:
  /// Returns an unused hazard pointer of the calling thread. It never waits. It allocates only at
  /// the thread's first call, and when all of the thread's hazard pointers are in use.
  static hazard_pointer& find_unused() noexcept {
    // This load must be an acquire. A ring_view may have been moved to another thread, which then
    // cleared this hazard pointer. That thread's reads of the old state must happen before we reuse
    // the pointer, because a writer that sees our new value may free the old state.
    if (own_blocks_ != nullptr &&
        own_blocks_->hazards[0].load(std::memory_order_acquire) == nullptr) [[likely]] {
      return own_blocks_->hazards[0];
    }
    return find_unused_slowly();
  }

  /// Whether any thread's hazard pointer protects that state. It reads each with an acquire load.
  static bool any_points_to(const void* state) noexcept;

 private:
  friend struct reader_registration;
  static hazard_pointer& find_unused_slowly() noexcept;

  static constinit thread_local hazard_block* own_blocks_
      __attribute__((tls_model("initial-exec")));
};

}  // namespace lifering::ring_detail
