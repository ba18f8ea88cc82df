// Internal. What a handoff_map keeps beside each object, and the list of each ring segment's
// entries, with which a move costs only as much as what it moves.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <lifering/detail/segment_store.hpp>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

namespace lifering::handoff_detail {

struct resident {
  resident* next = nullptr;  ///< The mutex of `residents` guards this and `link`.
  resident** link = nullptr;
  std::atomic<milliseconds> used_at{};

  // Only the holder of the key's lock accesses these.
  version dots{};
  std::uint64_t digest = 0;       ///< Of the bytes that the handoff has, or 0 if it is not known.
  bool is_dirty : 1 = false;      ///< The object may differ from those bytes.
  bool was_erased : 1 = false;    ///< The handoff has yet to learn of an erasure.
  bool is_announced : 1 = false;  ///< The last notice was `arrived`.
  bool is_blocking : 1 = false;   ///< The end of this lock waits for the backup.
  bool is_visit : 1 = false;      ///< This lock doesn't count as a use.

  std::uint32_t segment = 0;
  // The bucket's mutex guards these.
  std::uint32_t owed_to = 0;  ///< The capture that waits for the end of the lock, or 0.
  bool is_parked = false;
};

/// Thread-safe. A thread may lock a bucket's mutex before it calls these functions.
class residents {
 public:
  explicit residents(std::vector<gate>& gates) : gates_(gates), first_(gates.size()) {}

  void add(resident& added) {
    const std::lock_guard guard(mutex_of(added.segment));
    added.link = &first_[added.segment];
    added.next = std::exchange(*added.link, &added);
    if (added.next != nullptr) added.next->link = &added.next;
    count(added.segment, 1);
  }

  void remove(resident& removed) {
    const std::lock_guard guard(mutex_of(removed.segment));
    *removed.link = removed.next;
    if (removed.next != nullptr) removed.next->link = removed.link;
    count(removed.segment, ~0U);
  }

  template <class Entry>
  std::vector<std::string> keys_of(std::uint32_t segment,
                                   milliseconds used_until = milliseconds::max()) {
    std::vector<std::string> keys;
    const std::lock_guard guard(mutex_of(segment));
    for (resident* each = first_[segment]; each != nullptr; each = each->next) {
      if (each->used_at.load() <= used_until) keys.push_back(static_cast<Entry*>(each)->key);
    }
    return keys;
  }

 private:
  std::mutex& mutex_of(std::uint32_t segment) { return mutexes_[segment % mutexes_.size()]; }

  void count(std::uint32_t segment, std::uint32_t step) {
    std::atomic<std::uint32_t>& entries = gates_[segment].entries;
    entries.store(entries.load(std::memory_order_relaxed) + step, std::memory_order_relaxed);
  }

  std::vector<gate>& gates_;
  std::vector<resident*> first_;
  alignas(64) std::array<std::mutex, 256> mutexes_;
};

}  // namespace lifering::handoff_detail
