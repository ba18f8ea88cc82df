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
/// `matches(slot)` returns whether that element is the one sought, and `hash_of(slot)` gives its
/// hash.
///
/// Not thread-safe.
class slot_index {
 public:
  /// Stands for "no slot": an empty bucket, or an element that find() has not found.
  static constexpr std::uint32_t none = ~std::uint32_t{0};

  /// Every slot (array position) must be less than this, so that it fits into 24 bits.
  static constexpr std::uint32_t max_slots = (std::uint32_t{1} << 24) - 1;

  /// Returns the slot of the element with this hash for which `matches` is true, or `none`. O(1).
  template <class Matches>
  std::uint32_t find(std::uint64_t hash, Matches matches) const {
    if (buckets_.empty()) return none;
    const std::uint32_t tag = tag_of(hash);
    for (std::size_t at = first_bucket(hash); buckets_[at] != none; at = next_bucket(at)) {
      const std::uint32_t slot = buckets_[at] & slot_mask;
      if ((buckets_[at] & ~slot_mask) == tag && matches(slot)) return slot;
    }
    return none;
  }

  /// Adds an array position that isn't indexed yet. Its element must be in the array already.
  template <class HashOf>
  void insert(std::uint32_t slot, HashOf hash_of) {
    LIFERING_CHECK(slot < max_slots);
    ++size_;
    if (size_ * 8 > buckets_.size() * 7) grow(hash_of);
    place(hash_of(slot), slot);
  }

  /// Removes `slot` from the index. Its element must still be in the caller's array, because it is
  /// hashed. Later entries are shifted back into the gap (Knuth, volume 3, algorithm 6.4R).
  template <class HashOf>
  void erase(std::uint32_t slot, HashOf hash_of) {
    std::size_t gap = first_bucket(hash_of(slot));
    while ((buckets_[gap] & slot_mask) != slot)
      gap = next_bucket(gap);
    const std::size_t mask = buckets_.size() - 1;
    for (std::size_t at = next_bucket(gap); buckets_[at] != none; at = next_bucket(at)) {
      const std::size_t home_bucket = first_bucket(hash_of(buckets_[at] & slot_mask));
      if (((at - home_bucket) & mask) < ((at - gap) & mask)) continue;
      buckets_[gap] = buckets_[at];
      gap = at;
    }
    buckets_[gap] = none;
    --size_;
  }

 private:
  /// Extracts the array position from a bucket.
  static constexpr std::uint32_t slot_mask = max_slots;

  /// The bucket at which linear probing for this hash begins.
  std::size_t first_bucket(std::uint64_t hash) const noexcept {
    return hash & (buckets_.size() - 1);
  }
  std::size_t next_bucket(std::size_t at) const noexcept {
    return (at + 1) & (buckets_.size() - 1);
  }

  /// The top 8 bits of the hash. They let find() skip most other elements without calling
  /// `matches`.
  static std::uint32_t tag_of(std::uint64_t hash) noexcept {
    return static_cast<std::uint32_t>(hash >> 32U) & ~slot_mask;
  }

  /// Stores `slot` in the first empty bucket of the hash's probe sequence.
  void place(std::uint64_t hash, std::uint32_t slot) {
    std::size_t at = first_bucket(hash);
    while (buckets_[at] != none)
      at = next_bucket(at);
    buckets_[at] = tag_of(hash) | slot;
  }

  template <class HashOf>
  void grow(HashOf hash_of) {
    const std::vector<std::uint32_t> old_buckets = std::move(buckets_);
    buckets_ = std::vector<std::uint32_t>(old_buckets.empty() ? 16 : old_buckets.size() * 2, none);
    for (const std::uint32_t bucket : old_buckets) {
      if (bucket != none) place(hash_of(bucket & slot_mask), bucket & slot_mask);
    }
  }

  // Each bucket holds 8 bits of an element's hash above the 24 bits of its array position, or
  // `none` if it is empty. The number of buckets is a power of two.
  std::vector<std::uint32_t> buckets_;
  std::size_t size_ = 0;
};

}  // namespace lifering::base
