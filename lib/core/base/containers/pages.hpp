// Large arrays that are mapped from the operating system directly, bypassing malloc.
#pragma once

#include <cstddef>
#include <new>
#include <type_traits>
#include <utility>

#include <sys/mman.h>

namespace lifering::base {

/// When the system allocates physical memory for the array.
enum class page_allocation {
  /// All pages are allocated up front. Use this for an array that will be filled completely: it
  /// avoids page faults, which can interrupt every core that runs a thread of the process.
  eager,
  /// Each page is allocated when it is first touched. Use this if most of the array stays unused.
  on_demand,
};

/// A zero-filled array that is allocated with mmap(), so that its memory goes back to the system
/// when it is destroyed. malloc would keep a freed block in a per-thread cache, which wastes much
/// memory if large tables are rebuilt on several threads.
template <class T>
class pages {
  static_assert(std::is_trivial_v<T>, "the elements are never constructed or destroyed");

 public:
  pages() = default;
  explicit pages(std::size_t size, page_allocation allocation = page_allocation::eager)
      : size_(size) {
    if (size == 0) return;
    int flags = MAP_PRIVATE | MAP_ANONYMOUS;
    if (allocation == page_allocation::eager) flags |= MAP_POPULATE;
    void* const mapped = ::mmap(nullptr, size * sizeof(T), PROT_READ | PROT_WRITE, flags, -1, 0);
    if (mapped == MAP_FAILED) throw std::bad_alloc();
    data_ = static_cast<T*>(mapped);
  }
  pages(pages&& other) noexcept
      : data_(std::exchange(other.data_, nullptr)), size_(std::exchange(other.size_, 0)) {}
  pages& operator=(pages&& other) noexcept {
    std::swap(data_, other.data_);
    std::swap(size_, other.size_);
    return *this;
  }
  ~pages() {
    if (data_ == nullptr) return;
    ::munmap(data_, size_ * sizeof(T));
  }

  T& operator[](std::size_t index) const noexcept { return data_[index]; }
  T* data() const noexcept { return data_; }

  /// A crashed process keeps its ports, and doesn't respond, until its core dump is written.
  void exclude_from_core_dumps() noexcept { ::madvise(data_, size_ * sizeof(T), MADV_DONTDUMP); }

 private:
  T* data_ = nullptr;
  std::size_t size_ = 0;
};

}  // namespace lifering::base
