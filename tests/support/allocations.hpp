// Counts what each thread takes from the heap. It replaces operator new, so only one source file of
// a program may include it.
#pragma once

#include <cstddef>
#include <cstdlib>
#include <new>

namespace lifering_test {

inline thread_local std::size_t allocations = 0;

}  // namespace lifering_test

// They are not inlined, so that no compiler sees through them.
[[gnu::noinline]] void* operator new(std::size_t size, const std::nothrow_t&) noexcept {
  ++lifering_test::allocations;
  return std::malloc(size);
}
[[gnu::noinline]] void* operator new(std::size_t size) {
  void* const memory = operator new(size, std::nothrow);
  return memory != nullptr ? memory : throw std::bad_alloc();
}
[[gnu::noinline]] void operator delete(void* memory) noexcept {
  std::free(memory);
}
[[gnu::noinline]] void operator delete(void* memory, std::size_t) noexcept {
  std::free(memory);
}
