// A smart pointer to objects that hold their own reference count.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <utility>

namespace lifering::base {

/// Works like boost::intrusive_ptr. It calls `add_reference(const T*)` and `remove_reference(const
/// T*)`, which are found by argument-dependent lookup. remove_reference() must destroy the object
/// when the count reaches zero.
template <class T>
class intrusive_ptr {
 public:
  intrusive_ptr() = default;
  intrusive_ptr(std::nullptr_t) noexcept {}
  explicit intrusive_ptr(T* object) noexcept : object_(object) {
    if (object_ != nullptr) add_reference(object_);
  }
  intrusive_ptr(const intrusive_ptr& other) noexcept : intrusive_ptr(other.object_) {}
  intrusive_ptr(intrusive_ptr&& other) noexcept : object_(std::exchange(other.object_, nullptr)) {}
  intrusive_ptr& operator=(intrusive_ptr other) noexcept {
    std::swap(object_, other.object_);
    return *this;
  }
  ~intrusive_ptr() {
    if (object_ != nullptr) remove_reference(object_);
  }

  void reset() noexcept { *this = nullptr; }

  T* get() const noexcept { return object_; }
  T& operator*() const noexcept { return *object_; }
  T* operator->() const noexcept { return object_; }
  explicit operator bool() const noexcept { return object_ != nullptr; }

  friend bool operator==(const intrusive_ptr&, const intrusive_ptr&) = default;

 private:
  T* object_ = nullptr;
};

/// An atomic reference count.
class reference_count {
 public:
  void add() noexcept { count_.fetch_add(1, std::memory_order_relaxed); }
  /// Decrements the count, and returns true if it has reached zero.
  bool remove() noexcept { return count_.fetch_sub(1, std::memory_order_acq_rel) == 1; }
  std::uint32_t value() const noexcept { return count_.load(std::memory_order_relaxed); }

 private:
  std::atomic<std::uint32_t> count_ = 0;
};

}  // namespace lifering::base
