// A hash index for finding elements in an array that the caller owns. The position of an element in
// that array is called its slot.
#pragma once

#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

#include "base/check.hpp"

namespace lifering::base {

/// A hash table with open addressing and linear probing, at most seven eighths full. A bucket holds
/// only a slot and 8 bits of the element's hash, so the index takes 5 to 9 bytes per element, where
/// std::unordered_map takes 40. Because it doesn't store keys, the caller passes functions:
/// `is(slot)` says whether that element is the one sought, and `hash_of(slot)` gives its hash.
///
/// Not thread-safe.
class slot_index {
 public:
  static constexpr std::uint32_t none = ~std::uint32_t{0};

  /// Every slot must be less than this.
  static constexpr std::uint32_t slots_max = (std::uint32_t{1} << 24) - 1;

  /// Returns the slot of the element with this hash for which `is` is true, or `none`. O(1).
  template <class Is>
  std::uint32_t find(std::uint64_t hash, Is is) const {
    if (buckets_.empty()) return none;
    const std::uint32_t tag = tag_of(hash);
    for (std::size_t at = home(hash); buckets_[at] != none; at = next(at)) {
      const std::uint32_t slot = buckets_[at] & slot_mask;
      if ((buckets_[at] & ~slot_mask) == tag && is(slot)) return slot;
    }
    return none;
  }

  /// Adds a slot that isn't indexed yet. Its element must be in the array already.
  template <class HashOf>
  void insert(std::uint32_t slot, HashOf hash_of) {
    LIFERING_CHECK(slot < slots_max);
    ++size_;
    if (size_ * 8 > buckets_.size() * 7) grow(hash_of);
    link(hash_of(slot), slot);
  }

  /// Removes a slot whose element is still in the array. Later entries are shifted back into the
  /// gap (Knuth, volume 3, algorithm 6.4R).
  template <class HashOf>
  void erase(std::uint32_t slot, HashOf hash_of) {
    std::size_t gap = home(hash_of(slot));
    while ((buckets_[gap] & slot_mask) != slot)
      gap = next(gap);
    const std::size_t mask = buckets_.size() - 1;
    for (std::size_t at = next(gap); buckets_[at] != none; at = next(at)) {
      const std::size_t wanted = home(hash_of(buckets_[at] & slot_mask));
      if (((at - wanted) & mask) < ((at - gap) & mask)) continue;
      buckets_[gap] = buckets_[at];
      gap = at;
    }
    buckets_[gap] = none;
    --size_;
  }

 private:
  static constexpr std::uint32_t slot_mask = slots_max;

  std::size_t home(std::uint64_t hash) const noexcept { return hash & (buckets_.size() - 1); }
  std::size_t next(std::size_t at) const noexcept { return (at + 1) & (buckets_.size() - 1); }

  /// The top 8 bits of the hash. They let find() skip most other elements without calling `is`.
  static std::uint32_t tag_of(std::uint64_t hash) noexcept {
    return static_cast<std::uint32_t>(hash >> 32U) & ~slot_mask;
  }

  void link(std::uint64_t hash, std::uint32_t slot) {
    std::size_t at = home(hash);
    while (buckets_[at] != none)
      at = next(at);
    buckets_[at] = tag_of(hash) | slot;
  }

  template <class HashOf>
  void grow(HashOf hash_of) {
    const std::vector<std::uint32_t> before = std::move(buckets_);
    buckets_ = std::vector<std::uint32_t>(before.empty() ? 16 : before.size() * 2, none);
    for (const std::uint32_t bucket : before) {
      if (bucket != none) link(hash_of(bucket & slot_mask), bucket & slot_mask);
    }
  }

  // Each is `tag | slot`, or `none`. Their number is a power of two.
  std::vector<std::uint32_t> buckets_;
  std::size_t size_ = 0;
};

}  // namespace lifering::base
