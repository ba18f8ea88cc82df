// Maps a circle of 64-bit ("wide") hashes, as Envoy has it, onto our circle of 32-bit ("narrow")
// hashes without changing the owner of any key.
//
// A point's narrow hash is the upper half of its wide one. If an earlier point already has that
// value, it takes the next free one, so the points keep their order and stay distinct.
//
// A key's narrow hash is also the upper half of its wide one, unless that would put the key on the
// wrong side of a point. It is then moved just far enough. With 1024 points, that concerns one key
// in four million.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "ring/foreign.hpp"

namespace lifering::compat {

/// A point with a 64-bit hash. `owner` is a node number.
struct wide_point {
  std::uint64_t hash;
  std::uint32_t owner;
};

/// Converts a circle of 64-bit hashes into one of 32-bit hashes on which every key has the same
/// owner.
class wide_circle {
 public:
  /// Takes the 64-bit points in any order, and appends their 32-bit counterparts to `points`,
  /// sorted by hash. If several have the same 64-bit hash, only the first is kept.
  wide_circle(std::vector<wide_point> wide, std::vector<ring_detail::point>& points);

  /// A 32-bit hash that lies between the same two points as the 64-bit hash does.
  std::uint32_t narrow(std::uint64_t hash) const noexcept;

  std::size_t bytes() const noexcept;

 private:
  std::vector<std::uint64_t> wide_hashes_;    ///< The 64-bit hashes of the points, sorted.
  std::vector<std::uint32_t> narrow_hashes_;  ///< The 32-bit hash of each point.

  /// An index that speeds up searches in `wide_hashes_`. Entry b is the position of the first hash
  /// whose top bits are b or more.
  std::vector<std::uint32_t> buckets_;
  unsigned shift_ = 63;  ///< A 64-bit hash shifted right by this is its index in `buckets_`.
};

}  // namespace lifering::compat
