#include "ring/point_table.hpp"

#include <algorithm>
#include <bit>
#include <numeric>

#include "base/check.hpp"

namespace lifering::ring_detail {
namespace {

constexpr std::uint32_t last_place = ~std::uint32_t{0};

/// Between 8/3 and 16/3 points a bucket: fewer would lengthen the index, more wouldn't fit the
/// eight lanes of a comparison. The same number of bits must hold every node number.
unsigned bucket_bits(std::size_t points, std::size_t nodes) noexcept {
  LIFERING_CHECK(points <= points_max && nodes <= points_max);
  return static_cast<unsigned>(std::bit_width(std::max(points * 3 / 16 + 1, nodes)));
}

}  // namespace

template <class Visit>
void point_table::for_each_point(Visit visit) const {
  const unsigned bits = bits_;
  for (std::uint32_t bucket = 0, i = 0; bucket <= owner_mask_; ++bucket) {
    const std::uint32_t top = bucket << (32 - bits);
    for (const std::uint32_t end = index_[bucket + 1]; i < end; ++i) {
      visit(point{top | (entries_[i] >> bits), entries_[i] & owner_mask_});
    }
  }
}

point_table::point_table(const owner_table* previous, const node_changes& changes,
                         std::span<const point> added, std::size_t points, std::size_t nodes)
    : bits_(bucket_bits(points, nodes)),
      owner_mask_((std::uint32_t{1} << bits_) - 1),
      index_(std::size_t{owner_mask_} + 2),
      entries_(points + 1 + lanes) {
  const auto* old = static_cast<const point_table*>(previous);

  // Only an arc that ends at an added or a removed point can have changed its owner.
  struct arc {
    std::uint32_t first;
    std::uint32_t last;
  };
  std::vector<arc> touched;
  std::uint64_t arc_start = 0;
  const auto touch = [&](std::uint32_t place) {
    LIFERING_CHECK(arc_start <= std::uint64_t{place} + 1);  // Points arrive sorted.
    if (arc_start <= place) touched.push_back({static_cast<std::uint32_t>(arc_start), place});
    arc_start = std::uint64_t{place} + 1;
  };
  std::size_t count = 0;
  const auto append = [&, bits = bits_](point p) {
    LIFERING_CHECK(count < points);
    entries_[count++] = (p.place << bits) | p.owner;
    ++index_[(p.place >> (32 - bits)) + 1];
    arc_start = std::uint64_t{p.place} + 1;
  };
  const auto order = [](point p) { return (std::uint64_t{p.place} << 32) | p.owner; };

  auto next = added.begin();
  if (old != nullptr) {
    old->for_each_point([&](point p) {
      p.owner = changes.unchanged[p.owner];
      for (; next != added.end() && order(*next) < order(p); ++next) {
        touch(next->place);
        append(*next);
      }
      p.owner == no_node ? touch(p.place) : append(p);
    });
  }
  for (; next != added.end(); ++next) {
    touch(next->place);
    append(*next);
  }
  touch(last_place);  // The arc that wraps around.
  LIFERING_CHECK(count == points);
  entries_[points] = entries_[0];
  std::partial_sum(index_.begin(), index_.end(), index_.begin());

  for (const auto [first, last] : touched) {
    const node_number before = old == nullptr ? no_node : old->owner_at(last);
    if (changes.same_name[before] != owner_at(last)) moved_ += std::uint64_t{last} - first + 1;
  }
}

std::size_t point_table::find_in_large_bucket(std::uint32_t first, std::uint32_t count,
                                              std::uint32_t sought) const noexcept {
  const std::uint32_t* bucket = entries_.data() + first;
  return static_cast<std::size_t>(std::lower_bound(bucket, bucket + count, sought) -
                                  entries_.data());
}

void point_table::preference_list(std::uint32_t place, std::span<node_number> list) const {
  // A short list is searched for duplicates; a long one gets a bit for each node.
  std::vector<bool> listed(list.size() > short_list_max ? std::size_t{owner_mask_} + 1 : 0);
  auto end = list.begin();
  for (std::size_t index = find(place), passed = 0; end != list.end(); ++index, ++passed) {
    LIFERING_CHECK(passed < size());  // Every candidate has a point.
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
    if (arcs.empty() || arcs.back().place != p.place) arcs.push_back(p);
  };
  for_each_point(append);
  append({last_place, owner_at(last_place)});
  return arcs;
}

std::size_t point_table::bytes() const noexcept {
  return sizeof *this + (index_.size() + entries_.size()) * sizeof(std::uint32_t);
}

}  // namespace lifering::ring_detail
