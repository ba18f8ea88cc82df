// Definitions that all placements share: lists of nodes, node numbers, and points on the circle of
// 2^32 hashes.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <lifering/ring.hpp>
#include <numeric>
#include <span>
#include <string>
#include <utility>
#include <vector>

namespace lifering::ring_detail {

/// The nodes of a ring, sorted by name, each name once.
using node_span = std::span<const ring_node* const>;

/// Makes the list to which a node_span refers, from nodes in any order.
inline std::vector<const ring_node*> sorted_by_name(std::span<const ring_node> nodes) {
  std::vector<const ring_node*> pointers;
  for (const ring_node& node : nodes) {
    pointers.push_back(&node);
  }
  std::ranges::sort(pointers, {}, &ring_node::name);
  return pointers;
}

inline problem invalid_placement(std::string text) {
  return {errc::invalid_placement, std::move(text)};
}

/// The number by which tables refer to a node: its index in the node_span plus one.
using node_number = std::uint32_t;
inline constexpr node_number no_node = 0;

/// A virtual node. It owns the hashes after the previous point, up to and including its own.
struct point {
  std::uint32_t hash;
  node_number owner;

  friend bool operator==(const point&, const point&) = default;
};

/// The most points that a ring may have; they occupy 256 MB.
inline constexpr std::uint64_t max_points = std::uint64_t{1} << 26;

/// Sorts points by hash, and keeps points with equal hashes in their order. Long lists get a radix
/// sort, in three passes of eleven bits each.
inline void sort_by_hash(std::vector<point>& points) {
  if (points.size() < 2048) {
    std::ranges::stable_sort(points, {}, &point::hash);
    return;
  }
  constexpr unsigned digit_bits = 11;
  constexpr std::uint32_t digit_mask = (1U << digit_bits) - 1;
  std::vector<point> sorted(points.size());
  for (unsigned low = 0; low < 32; low += digit_bits) {
    std::array<std::size_t, digit_mask + 2> starts{};
    for (const point& p : points) {
      ++starts[((p.hash >> low) & digit_mask) + 1];
    }
    std::partial_sum(starts.begin(), starts.end(), starts.begin());
    for (const point& p : points) {
      sorted[starts[(p.hash >> low) & digit_mask]++] = p;
    }
    points.swap(sorted);
  }
}

}  // namespace lifering::ring_detail
