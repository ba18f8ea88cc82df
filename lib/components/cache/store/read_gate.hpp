// Lets any number of threads read the entries of a shard without taking the node's lock.
//
// A shard is either open or closed. The thread that holds the lock closes a shard before it changes
// the shard's entries or hands off the shard, and closing waits for the current readers. A reader
// that finds its shard closed takes the lock instead, and reopens the shard if that is safe.
//
// A reader announces its shard in a slot that belongs to its CPU, as with a hazard pointer.
// So readers share no cache line, and a write blocks only the readers of one shard.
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

/// How far clock_bound() may be ahead of the true time. The kernel's timer ticks at least every
/// 10 ms, and this allows for one late tick.
inline constexpr duration clock_bound_excess = std::chrono::milliseconds{20};
/// A cheap substitute for clock_now() that errs on the late side, by at most `clock_bound_excess`.
/// It reads the precise clock only once in each tick of the kernel's timer, and so costs a quarter
/// as much. It can be too early only if that tick is more than 10 ms late.
instant clock_bound() noexcept;

/// One value for each CPU, each in a separate cache line.
template <class Value>
class per_processor {
 public:
  struct alignas(64) cache_line {
    Value value{};
  };

  /// The value of the calling thread's CPU. Another thread may get the same value, since
  /// threads migrate and share CPUs.
  Value& local() { return lines_[static_cast<unsigned>(::sched_getcpu()) & mask_].value; }
  /// The values of all CPUs.
  const std::vector<cache_line>& lines() const { return lines_; }

 private:
  /// Maps a CPU's number to an index in `lines_`.
  const std::size_t mask_ = std::bit_ceil(std::thread::hardware_concurrency()) - 1;
  std::vector<cache_line> lines_ = std::vector<cache_line>(mask_ + 1);
};

/// Lets threads read a shard's entries without the node's lock while nothing changes the shard.
class read_gate {
 public:
  /// Where a reader announces which shard it is reading: the shard's number plus 1, or 0 if unused.
  using slot = std::atomic<shard_id>;
  /// Marks a reader's slot as unused when the read ends.
  struct slot_releaser {
    void operator()(slot* taken) const { taken->store(0, std::memory_order_release); }
  };
  /// A reader's permission. While it exists, its shard is neither changed nor handed off.
  using pass = std::unique_ptr<slot, slot_releaser>;

  explicit read_gate(std::size_t shards) : open_(shards) {}
  /// Whether the shard is one of those that can be opened for lock-free reads.
  bool covers(shard_id shard) const { return shard < open_.size(); }

  // For readers, on any thread. These functions never wait.

  /// Begins a lock-free read of the shard. Returns null if the shard is closed to such reads, or if
  /// all slots of this CPU are taken.
  pass enter(shard_id shard) {
    if (!open_[shard].load(std::memory_order_relaxed)) return nullptr;
    for (slot& each : slots_.local()) {
      // A reader fills its slot and then checks that the shard is open. close() marks the shard as
      // closed and then checks the slots. These accesses are sequentially consistent, so either the
      // reader sees the closed shard, or close() sees the reader and waits.
      if (shard_id free_slot = 0; each.compare_exchange_strong(free_slot, shard + 1)) {
        pass taken(&each);
        if (!open_[shard]) taken.reset();
        return taken;
      }
    }
    return nullptr;
  }
  /// Whether lock-free reading is still allowed at that time.
  bool is_valid_at(instant now) const { return now < until_.load(); }

  // For the thread that holds the node's lock.

  /// Allows lock-free reads of the shard, and sets the time at which they end for all shards.
  void open(shard_id shard, instant until) {
    until_ = until;
    open_[shard] = true;
  }
  /// Ends all lock-free reading at `until`, unless it ends earlier already.
  void limit(instant until) {
    if (until < until_.load()) until_ = until;
  }
  /// Forbids lock-free reads of the shard, and waits for those in progress.
  void close(shard_id shard) {
    if (!covers(shard) || !open_[shard]) return;
    open_[shard] = false;
    for (const auto& line : slots_.lines()) {
      for (const slot& each : line.value) {
        // Spin briefly, since a reader needs only one lookup and one copy. If it takes longer it
        // has been preempted, so sleep.
        for (unsigned spins = 0; each == shard + 1; ++spins) {
          if (spins > 1000) std::this_thread::sleep_for(std::chrono::microseconds{20});
        }
      }
    }
  }

 private:
  std::vector<std::atomic<bool>> open_;  ///< For each shard, whether lock-free reads are allowed.
  /// The shards that are being read at the moment, by up to 8 readers on each CPU.
  per_processor<std::array<slot, 8>> slots_;
  std::atomic<instant> until_{instant{}};  ///< Lock-free reading ends at this time, for all shards.
};

}  // namespace lifering::cache_detail
