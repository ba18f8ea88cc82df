// The allocator of a store's items and hash buckets.
//
// malloc() can't keep a store to its limit. When values become larger, they don't fit into the gaps
// between the surviving items. And glibc reuses a gap only for the threads of one arena.
//
// So the objects of each size class lie in a separate array. A released object leaves a *hole*,
// which the next object of its class fills. When the holes take too much memory, the last object of
// an array moves into a hole, and the array shrinks. Each move uses up a hole, so there are never
// more moves than releases. Size classes have no influence on what is evicted.
#pragma once

#include <cstddef>
#include <functional>
#include <vector>

#include "cache/store/slot_stack.hpp"

namespace lifering::cache_detail {

/// Every object must begin with a pointer, by which the pool tells it from a hole.
class compacting_pool {
 public:
  /// Copies an object to another address, and updates all pointers to it.
  using mover = std::function<void(void* from, void* to)>;

  /// Returns null if the system refuses the memory.
  void* allocate(std::size_t size) noexcept;
  void release(void* object, std::size_t size) noexcept;
  /// Shrinks the arrays until the holes take at most `max_hole_bytes`. To limit the pause, it also
  /// stops once it has freed `enough_bytes`.
  void compact(std::size_t max_hole_bytes, std::size_t enough_bytes, const mover& move);

 private:
  /// An element of the doubly linked list of a class's holes. It is poisoned, so only functions
  /// that are exempt from AddressSanitizer may access it.
  struct [[gnu::may_alias]] hole {
    const compacting_pool* pool;  ///< No object begins with this pointer.
    hole* previous;
    hole* next;
  };
  struct size_class {
    slot_stack slots;
    hole* first_hole = nullptr;
  };

  bool is_hole(const void* slot) const noexcept;
  void add_hole(size_class& owner, void* slot) noexcept;
  void* take_hole(size_class& owner, void* slot) noexcept;

  std::vector<size_class> classes_;  ///< By size, up to the largest that was ever needed.
  std::size_t hole_bytes_ = 0;
  std::size_t turn_ = 0;  ///< The class that has shrunk last.
};

}  // namespace lifering::cache_detail
