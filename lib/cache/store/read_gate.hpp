// Lets any number of threads read the entries of a shard without taking the node's lock.
//
// A shard is either open or closed. The holder of the lock closes it before it changes the shard's
// entries or gives the shard away, and thereby waits for the readers that are inside. A reader that
// finds the shard closed takes the lock instead, and opens the shard again if that is safe.
//
// A reader announces its shard in a slot of its own processor, as with a hazard pointer. So readers
// write to no common cache line, and a write keeps only the readers of one shard out.
#pragma once

#include <sched.h>

#include <array>
#include <atomic>
#include <bit>
#include <chrono>
#include <memory>
#include <thread>
#include <vector>

#include "cache/store/store.hpp"

namespace lifering::cache_detail {

/// The kernel's timer ticks at least 100 times a second. This allows for a tick that comes late.
inline constexpr duration clock_bound_excess = std::chrono::milliseconds{20};
/// A time that is at most `clock_bound_excess` after clock_now(), and not before it unless the
/// kernel's tick is more than 10 ms late. It costs a quarter as much, because each thread reads the
/// precise clock only once in each tick.
instant clock_bound() noexcept;

/// One value for each processor, each in a cache line of its own.
template <class Value>
class per_processor {
 public:
  struct alignas(64) line {
    Value value{};
  };

  /// Another thread may get the same value, since threads move and share processors.
  Value& here() { return lines_[static_cast<unsigned>(::sched_getcpu()) & mask_].value; }
  const std::vector<line>& lines() const { return lines_; }

 private:
  const std::size_t mask_ = std::bit_ceil(std::thread::hardware_concurrency()) - 1;
  std::vector<line> lines_ = std::vector<line>(mask_ + 1);
};

class read_gate {
 public:
  using slot = std::atomic<shard_id>;  ///< 0, or the reader's shard plus 1.
  struct leave {
    void operator()(slot* taken) const { taken->store(0, std::memory_order_release); }
  };
  /// While a pass exists, its shard is neither changed nor given away.
  using pass = std::unique_ptr<slot, leave>;

  explicit read_gate(std::size_t shards) : open_(shards) {}
  bool has(shard_id shard) const { return shard < open_.size(); }

  // For readers, on any thread. These functions never wait.

  /// Returns null if the shard is closed.
  pass enter(shard_id shard) {
    if (!open_[shard].load(std::memory_order_relaxed)) return nullptr;
    for (slot& each : slots_.here()) {
      // We announce and then check, while close() does the opposite. All four steps are
      // sequentially consistent, so at least one side sees the other.
      if (shard_id none = 0; each.compare_exchange_strong(none, shard + 1)) {
        pass taken(&each);
        if (!open_[shard]) taken.reset();
        return taken;
      }
    }
    return nullptr;
  }
  bool is_valid_at(instant now) const { return now < until_.load(); }

  // For the holder of the lock.

  /// Opens one shard, and makes all open shards readable up to `until`.
  void open(shard_id shard, instant until) {
    until_ = until;
    open_[shard] = true;
  }
  void limit(instant until) {
    if (until < until_.load()) until_ = until;
  }
  void close(shard_id shard) {
    if (!has(shard) || !open_[shard]) return;
    open_[shard] = false;
    for (const auto& line : slots_.lines()) {
      for (const slot& each : line.value) {
        // A reader stays for one look-up and one copy, unless it has lost its processor.
        for (unsigned spins = 0; each == shard + 1; ++spins) {
          if (spins > 1000) std::this_thread::sleep_for(std::chrono::microseconds{20});
        }
      }
    }
  }

 private:
  std::vector<std::atomic<bool>> open_;
  per_processor<std::array<slot, 8>> slots_;
  std::atomic<instant> until_{instant{}};
};

}  // namespace lifering::cache_detail
