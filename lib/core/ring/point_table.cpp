#include "ring/point_table.hpp"

#include <algorithm>
#include <bit>
#include <numeric>

#include "base/check.hpp"

namespace lifering::ring_detail {
namespace {

constexpr std::uint32_t last_hash = ~std::uint32_t{0};

/// Chooses the base-2 logarithm of the number of buckets, so that a bucket holds 2.7 to 5.3 points
/// on average. With fewer points the index would be needlessly large. With more, a bucket would too
/// often exceed the eight entries that count_below() compares in one step.
///
/// The result is also the number of bits in which an entry stores its node number, so it is raised
/// if there are too many nodes for that.
unsigned bucket_bits(std::size_t points, std::size_t nodes) noexcept {
  LIFERING_CHECK(points <= max_points && nodes <= max_points);
  return static_cast<unsigned>(std::bit_width(std::max(points * 3 / 16 + 1, nodes)));
}

}  // namespace

/// Fills a new table by merging two sorted sequences: the old table's points of unchanged nodes,
/// and the new points that are passed to insert(). While it works, the new table's index holds the
/// size of each bucket; finish() turns these sizes into offsets.
class point_table::merger {
 public:
  merger(const point_table& from, point_table& to, const node_changes& changes)
      : from_(from), to_(to), changes_(changes), same_buckets_(from.bits_ == to.bits_) {
    if (same_buckets_)
      std::adjacent_difference(from.index_.begin(), from.index_.end(), to.index_.begin());
  }

  void insert(point p) {
    if (read_index_ < from_.size()) copy_until(from_.find(p.hash));
    // Among points with the same hash, those of smaller node numbers come first. So copy such
    // points of the old table before we append the new one.
    for (auto bucket = bucket_;
         read_index_ < from_.size() && from_.hash_at(read_index_, bucket) == p.hash;) {
      if (changes_.unchanged[from_.entries_[read_index_] & from_.owner_mask_] > p.owner) break;
      copy_until(read_index_ + 1);
    }
    note_changed_range(p.hash);
    append(p);
  }

  void finish() {
    copy_until(from_.size());
    // The hashes after the last point wrap around to the first point. That point may have changed,
    // so their owner must be checked too.
    note_changed_range(last_hash);
    LIFERING_CHECK(write_index_ == to_.size());
    to_.entries_[write_index_] = to_.entries_[0];
    std::partial_sum(to_.index_.begin(), to_.index_.end(), to_.index_.begin());
    for (const auto [first, last] : changed_ranges_) {
      const bool keeps_owner = changes_.same_name[from_.owner_at(last)] == to_.owner_at(last);
      if (!keeps_owner) to_.moved_ += std::uint64_t{last} - first + 1;
    }
  }

 private:
  struct hash_range {
    std::uint32_t first;
    std::uint32_t last;
  };

  void copy_until(std::size_t end) {
    const std::uint32_t mask = from_.owner_mask_;
    const std::uint32_t* in = from_.entries_.data();
    const node_number* renumbered = changes_.unchanged.data();
    std::uint32_t* out = to_.entries_.data();
    while (read_index_ < end) {
      // Fast path: if both tables have the same buckets, a point is copied by replacing only the
      // owner's bits of its entry. The loop stops at the first point that must be dropped.
      std::size_t i = read_index_;
      for (const std::size_t limit = same_buckets_ ? end : 0; i < limit; ++i) {
        const node_number owner = renumbered[in[i] & mask];
        if (owner == no_node) break;
        out[write_index_++] = (in[i] & ~mask) | owner;
      }
      if (i > read_index_) range_start_ = std::uint64_t{from_.hash_at(i - 1, bucket_)} + 1;
      read_index_ = std::min(i + 1, end);
      if (i == end) return;
      const point p{from_.hash_at(i, bucket_), renumbered[in[i] & mask]};
      if (same_buckets_) --to_.index_[bucket_ + 1];
      p.owner == no_node ? note_changed_range(p.hash) : append(p);
    }
  }

  void append(point p) {
    LIFERING_CHECK(write_index_ < to_.size() && p.owner <= to_.owner_mask_);
    to_.entries_[write_index_++] = (p.hash << to_.bits_) | p.owner;
    ++to_.index_[(p.hash >> (32 - to_.bits_)) + 1];
    range_start_ = std::uint64_t{p.hash} + 1;
  }

  /// Records the range of hashes from the previous point up to `hash`, where a point was inserted
  /// or dropped. Only such ranges can change their owner, so finish() examines only them to count
  /// the moved hashes.
  void note_changed_range(std::uint32_t hash) {
    LIFERING_CHECK(range_start_ <= std::uint64_t{hash} + 1);  // Points arrive sorted.
    if (range_start_ <= hash)
      changed_ranges_.push_back({static_cast<std::uint32_t>(range_start_), hash});
    range_start_ = std::uint64_t{hash} + 1;
  }

  const point_table& from_;
  point_table& to_;
  const node_changes& changes_;
  const bool same_buckets_;
  std::size_t read_index_ = 0;
  std::size_t write_index_ = 0;
  /// The bucket of the old table at which the next call of from_.hash_at() resumes its search.
  std::uint32_t bucket_ = 0;
  /// Where the next range of hashes begins: just after the last old or new point that we processed.
  std::uint64_t range_start_ = 0;
  std::vector<hash_range> changed_ranges_;
};

point_table::point_table(const owner_table* previous, const node_changes& changes,
                         std::span<const point> added, std::size_t points, std::size_t nodes)
    : bits_(bucket_bits(points, nodes)),
      owner_mask_((std::uint32_t{1} << bits_) - 1),
      index_(std::size_t{owner_mask_} + 2),
      entries_((previous == nullptr ? 0 : points) + 1 + lanes) {
  LIFERING_CHECK(previous != nullptr || nodes == 0);
  if (previous == nullptr) return;
  merger merge{static_cast<const point_table&>(*previous), *this, changes};
  for (const point p : added) {
    merge.insert(p);
  }
  merge.finish();
}

std::uint32_t point_table::hash_at(std::size_t index, std::uint32_t& bucket) const noexcept {
  std::uint32_t found = bucket;
  while (index_[found + 1] <= index) {
    ++found;
  }
  bucket = found;
  return (found << (32 - bits_)) | (entries_[index] >> bits_);
}

std::size_t point_table::find_in_large_bucket(std::uint32_t first, std::uint32_t count,
                                              std::uint32_t sought) const noexcept {
  const std::uint32_t* bucket = entries_.data() + first;
  return static_cast<std::size_t>(std::lower_bound(bucket, bucket + count, sought) -
                                  entries_.data());
}

void point_table::preference_list(std::uint32_t hash, std::span<node_number> list) const {
  // A node must be listed only once. For a short list we search the list itself, which needs no
  // allocation. For a long one we keep a bit for each node.
  std::vector<bool> listed(list.size() > max_short_list ? std::size_t{owner_mask_} + 1 : 0);
  auto end = list.begin();
  for (std::size_t index = find(hash), passed = 0; end != list.end(); ++index, ++passed) {
    // One lap around the circle must fill the list, since every node that we may list has a point.
    LIFERING_CHECK(passed < size());
    if (index == size()) index = 0;
    const node_number owner = entries_[index] & owner_mask_;
    if (owner == no_node) continue;
    if (listed.empty() ? std::find(list.begin(), end, owner) != end : listed[owner]) continue;
    if (!listed.empty()) listed[owner] = true;
    *end++ = owner;
  }
}

std::vector<point> point_table::arcs() const {
  std::vector<point> arcs;
  arcs.reserve(size() + 1);
  const auto append = [&arcs](point p) {
    if (arcs.empty() || arcs.back().hash != p.hash) arcs.push_back(p);
  };
  for (std::uint32_t i = 0, bucket = 0; i < size(); ++i) {
    append({hash_at(i, bucket), entries_[i] & owner_mask_});
  }
  append({last_hash, owner_at(last_hash)});
  return arcs;
}

std::size_t point_table::bytes() const noexcept {
  return sizeof *this + (index_.size() + entries_.size()) * sizeof(std::uint32_t);
}

}  // namespace lifering::ring_detail
