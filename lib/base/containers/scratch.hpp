// Temporary buffers, borrowed from a pool that the whole process shares.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

#include "base/threads/mutex.hpp"

namespace lifering::base {

/// Borrows a T from the pool, or creates one if the pool is empty. The destructor calls the
/// object's clear(), if it has one, and returns it to the pool. So the buffers are reused without
/// allocation, and a process with many members needs only as many as are in use at one moment.
///
/// The pool is thread-safe; a borrowed object is not.
template <class T>
class scratch {
 public:
  scratch() : object_(take()) {}
  scratch(const scratch&) = delete;
  scratch& operator=(const scratch&) = delete;
  ~scratch() { give_back(); }

  T& operator*() const noexcept { return *object_; }
  T* operator->() const noexcept { return object_.get(); }

 private:
  /// The pool keeps this many objects; further ones are destroyed.
  static constexpr std::size_t idle_max = 16;

  struct pool {
    pool() { idle.reserve(idle_max); }
    base::mutex mutex;
    std::vector<std::unique_ptr<T>> idle LIFERING_GUARDED_BY(mutex);
  };

  /// The pool is never destroyed, because the application may have a static cluster object that
  /// still uses it while the program exits.
  static pool& shared_pool() {
    static auto* const one = new pool;
    return *one;
  }

  static std::unique_ptr<T> take() {
    auto& from = shared_pool();
    {
      const base::unique_lock lock(from.mutex);
      if (!from.idle.empty()) {
        auto found = std::move(from.idle.back());
        from.idle.pop_back();
        return found;
      }
    }
    return std::make_unique_for_overwrite<T>();
  }

  void give_back() noexcept {
    if constexpr (requires(T & object) { object.clear(); }) object_->clear();
    auto& to = shared_pool();
    const base::unique_lock lock(to.mutex);
    if (to.idle.size() < idle_max) to.idle.push_back(std::move(object_));
  }

  std::unique_ptr<T> object_;
};

/// Bytes for use as `scratch<byte_buffer>`.
struct byte_buffer {
  std::vector<std::uint8_t> bytes;

  /// Keeps the storage, unless it has grown beyond the largest datagram.
  void clear() {
    constexpr std::size_t kept_max = std::size_t{64} << 10;
    if (bytes.capacity() > kept_max) bytes = std::vector<std::uint8_t>();
    bytes.clear();
  }
};

}  // namespace lifering::base
