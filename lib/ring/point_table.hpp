// A circle of points as two flat arrays: the table of every placement with virtual nodes.
//
// The circle is cut into 2^bits buckets by the top bits of a place. A point is one 32-bit entry:
// the low `32 - bits` bits of its place, followed by `bits` bits for the number of its owner; the
// bucket supplies the top bits. A lookup reads two words of the index and compares the bucket's few
// entries at once. 1000 nodes of 150 points take 600 KB of entries and 128 KB of index.
//
// Invariants: entries are sorted by place, and of equal places the first one owns; index[b] counts
// the entries before bucket b; the last entry is followed by a copy of the first, for the
// wrap-around, and by padding that may be read but never counts.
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
  /// Merges `added`, which is sorted by place, with the points that the unchanged nodes have in
  /// `previous` (a point_table, or null). Where the two meet, the smaller node number comes first.
  /// `points` is the resulting number of points, `nodes` the highest node number.
  point_table(const owner_table* previous, const node_changes& changes,
              std::span<const point> added, std::size_t points, std::size_t nodes);

  /// The owner of the first point at or after a place, wrapping around.
  node_number owner_at(std::uint32_t place) const noexcept final {
    return entries_[find(place)] & owner_mask_;
  }
  void preference_list(std::uint32_t place, std::span<node_number> list) const final;
  std::vector<point> arcs() const final;
  std::size_t size() const noexcept final { return entries_.size() - 1 - lanes; }
  std::size_t bytes() const noexcept override;

  /// Places whose owner has another name than in the previous table.
  std::uint64_t moved() const noexcept { return moved_; }

 private:
  static constexpr std::size_t lanes = 8;  ///< Entries that count_below() reads.

  /// The index of the first point at or after a place; size() if there is none before the wrap.
  std::size_t find(std::uint32_t place) const noexcept {
    const std::uint32_t bucket = place >> (32 - bits_);
    const std::uint32_t first = index_[bucket];
    const std::uint32_t count = index_[bucket + 1] - first;
    const std::uint32_t sought = place << bits_;
    if (count <= lanes) [[likely]] {
      return first + count_below(entries_.data() + first, count, sought);
    }
    return find_in_large_bucket(first, count, sought);
  }
  std::size_t find_in_large_bucket(std::uint32_t first, std::uint32_t count,
                                   std::uint32_t sought) const noexcept;

  /// The place of the point at `index`. `bucket` is a cursor that starts at 0 and only advances, so
  /// indexes must not descend from call to call.
  std::uint32_t place_at(std::size_t index, std::uint32_t& bucket) const noexcept;

  class merger;

  unsigned bits_;
  std::uint32_t owner_mask_;
  std::vector<std::uint32_t> index_;
  std::vector<std::uint32_t> entries_;
  std::uint64_t moved_ = 0;
};

}  // namespace lifering::ring_detail
