// A fast path of the placement `slots` for the usual case that all nodes have the same weight. A
// segment then goes to the node that gives it the smallest rank (see score.hpp), so no logarithm is
// needed. These functions process sixteen segments at once with vector instructions.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>

#include "ring/score.hpp"

namespace lifering::ring_detail {

/// The number of segments that one call processes.
inline constexpr std::size_t equal_ranks_batch = 16;

struct segment_batch {
  std::uint32_t segments[equal_ranks_batch];  ///< The input: the segments to find winners for.
  std::uint32_t winners[equal_ranks_batch];   ///< The first node that has the smallest rank.
  std::uint32_t ranks[equal_ranks_batch];     ///< The winner's rank.
  std::uint32_t ties[equal_ranks_batch];      ///< Not 0 if another node has the same rank.
};

/// Finds the winner of each segment of the batch. `permutations` holds the permutation of every
/// node, at least one, each adapted to 2^`bits` segments. Takes about 0.4 ns for each pair of
/// node and segment with AVX2.
void find_winners_by_rank(std::span<const permutation> permutations, unsigned bits,
                          segment_batch& batch) noexcept;

/// Lists the segments to which one node gives the ranks `rank`, `rank + 1`, and so on. Ranks beyond
/// the last one wrap around to 0.
void segments_by_rank(const inverse_permutation& order, std::uint32_t rank, unsigned bits,
                      std::uint32_t (&segments)[equal_ranks_batch]) noexcept;

}  // namespace lifering::ring_detail
