// The lookup table for placements with virtual nodes: the sorted points of the circle, stored
// compactly in two arrays.
//
// The top `bits` bits of a point's hash select one of 2^bits buckets, and need not be stored. So a
// point fits in one 32-bit entry, which holds the remaining `32 - bits` bits of its hash, followed
// by `bits` bits for its owner's number. An index records where each bucket's entries begin. A
// lookup reads two words of the index, and then compares all of the bucket's few entries in one
// step. For 1000 nodes with 150 points each, the entries take 600 KB and the index 128 KB.
//
// Invariants:
//   - The entries are sorted by hash. If several have the same hash, the first one owns it.
//   - index_[b] is the number of entries before bucket b.
//   - The last entry is followed by a copy of the first, so that a search needs no special case for
//     wrapping around. Then comes padding, which count_below() may read but ignores.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "ring/count_below.hpp"
#include "ring/placement_rule.hpp"

namespace lifering::ring_detail {

class point_table : public owner_table {
 public:
  /// Builds a table from the points in `added`, which must be sorted by hash, and from the points
  /// that the unchanged nodes have in `previous` (a point_table, or null). If two points have the
  /// same hash, the one with the smaller node number comes first. `points` is the total number of
  /// points in the new table, and `nodes` is the highest node number.
  point_table(const owner_table* previous, const node_changes& changes,
              std::span<const point> added, std::size_t points, std::size_t nodes);

  /// The owner of the first point at or after a hash, wrapping around.
  node_number owner_at(std::uint32_t hash) const noexcept final {
    return entries_[find(hash)] & owner_mask_;
  }
  void preference_list(std::uint32_t hash, std::span<node_number> list) const final;
  std::vector<point> arcs() const final;
  std::size_t size() const noexcept final { return entries_.size() - 1 - lanes; }
  std::size_t bytes() const noexcept override;

  /// How many hashes have another owner than in the previous table.
  std::uint64_t moved() const noexcept { return moved_; }

 private:
  static constexpr std::size_t lanes = 8;  ///< How many entries count_below() reads in one step.

  /// The index of the first point at or after a hash. If the hash lies after the last point, this
  /// is size(), where the copy of the first entry is.
  std::size_t find(std::uint32_t hash) const noexcept {
    const std::uint32_t bucket = hash >> (32 - bits_);
    const std::uint32_t first = index_[bucket];
    const std::uint32_t count = index_[bucket + 1] - first;
    // Entries omit the bucket's bits of a hash, so shift them out of the hash that we search for.
    const std::uint32_t sought = hash << bits_;
    if (count <= lanes) [[likely]] {
      return first + count_below(entries_.data() + first, count, sought);
    }
    return find_in_large_bucket(first, count, sought);
  }
  std::size_t find_in_large_bucket(std::uint32_t first, std::uint32_t count,
                                   std::uint32_t sought) const noexcept;

  /// Returns the full hash of the point at `index`. An entry lacks the top bits of its hash, which
  /// are its bucket's number, so this searches for the bucket. The search resumes at `bucket` and
  /// updates it: pass 0 at first, and call with ascending indexes.
  std::uint32_t hash_at(std::size_t index, std::uint32_t& bucket) const noexcept;

  class merger;

  unsigned bits_;  ///< The base-2 logarithm of the number of buckets.
  std::uint32_t owner_mask_;
  std::vector<std::uint32_t> index_;    ///< For each bucket, where its entries begin.
  std::vector<std::uint32_t> entries_;  ///< For each point, its low hash bits and its owner.
  std::uint64_t moved_ = 0;             ///< How many hashes have changed their owner.
};

}  // namespace lifering::ring_detail
