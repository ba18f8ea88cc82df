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
  scratch() {
    base::unique_lock lock(pool_.mutex);
    if (pool_.idle.empty()) {
      lock.unlock();
      object_ = std::make_unique_for_overwrite<T>();
    } else {
      object_ = std::move(pool_.idle.back());
      pool_.idle.pop_back();
    }
  }
  scratch(const scratch&) = delete;
  scratch& operator=(const scratch&) = delete;
  ~scratch() {
    if constexpr (requires(T & object) { object.clear(); }) object_->clear();
    const base::unique_lock lock(pool_.mutex);
    if (pool_.idle.size() < max_idle) pool_.idle.push_back(std::move(object_));
  }

  T& operator*() const noexcept { return *object_; }
  T* operator->() const noexcept { return object_.get(); }

 private:
  /// The pool keeps at most this many unused objects; further ones are destroyed.
  static constexpr std::size_t max_idle = 16;

  struct pool {
    pool() { idle.reserve(max_idle); }
    base::mutex mutex;
    std::vector<std::unique_ptr<T>> idle LIFERING_GUARDED_BY(mutex);
  };

  /// The pool is never destroyed, because the application may have a static cluster object that
  /// still uses it while the program exits.
  static pool& shared_pool() {
    static auto* const shared = new pool;
    return *shared;
  }

  pool& pool_ = shared_pool();
  std::unique_ptr<T> object_;
};

/// A reusable byte vector, to be borrowed as `scratch<byte_buffer>`.
struct byte_buffer {
  std::vector<std::uint8_t> bytes;

  /// Empties the vector but keeps its capacity, unless that exceeds the largest datagram.
  void clear() {
    constexpr std::size_t max_kept = std::size_t{64} << 10;
    if (bytes.capacity() > max_kept) bytes = std::vector<std::uint8_t>();
    bytes.clear();
  }
};

}  // namespace lifering::base
