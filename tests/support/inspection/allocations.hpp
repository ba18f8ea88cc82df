// Counts each thread's heap allocations, and can make them fail. It replaces operator new,
// so only one source file of a program may include it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <new>

namespace lifering_test {

inline thread_local std::size_t allocations = 0;
inline thread_local std::size_t allocated_bytes = 0;
/// Once `allocations` has reached this, all further ones fail.
inline thread_local std::size_t max_allocations = SIZE_MAX;

inline void* allocate(std::size_t size, std::size_t alignment) noexcept {
  allocated_bytes += size;
  void* memory = nullptr;
  if (allocations++ >= max_allocations) return nullptr;
  return ::posix_memalign(&memory, alignment, size) == 0 ? memory : nullptr;
}

}  // namespace lifering_test

// They are not inlined, so that no compiler sees through them.
[[gnu::noinline]] void* operator new(std::size_t size, std::align_val_t alignment) {
  void* const memory = lifering_test::allocate(size, static_cast<std::size_t>(alignment));
  return memory != nullptr ? memory : throw std::bad_alloc();
}
[[gnu::noinline]] void* operator new(std::size_t size) {
  void* const memory = lifering_test::allocate(size, alignof(std::max_align_t));
  return memory != nullptr ? memory : throw std::bad_alloc();
}
[[gnu::noinline]] void* operator new(std::size_t size, const std::nothrow_t&) noexcept {
  return lifering_test::allocate(size, alignof(std::max_align_t));
}
[[gnu::noinline]] void operator delete(void* memory) noexcept {
  std::free(memory);
}
[[gnu::noinline]] void operator delete(void* memory, std::size_t) noexcept {
  std::free(memory);
}
[[gnu::noinline]] void operator delete(void* memory, std::align_val_t) noexcept {
  std::free(memory);
}
[[gnu::noinline]] void operator delete(void* memory, std::size_t, std::align_val_t) noexcept {
  std::free(memory);
}
