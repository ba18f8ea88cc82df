// A fast path of the placement `slots` for the usual case that all nodes have the same weight. Each
// node shuffles the segments in its own way, and a segment's position in that order is its rank
// (see score.hpp). With equal weights, a segment goes to the node that gives it the smallest rank,
// so no scores are needed. These functions process sixteen segments at a time with vector
// instructions.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>

#include "ring/score.hpp"

namespace lifering::ring_detail {

/// The number of segments that each of the vectorized functions below processes in one call.
inline constexpr std::size_t equal_ranks_batch = 16;

/// The input and the results of find_winners_by_rank(), with one array element for each segment.
struct segment_batch {
  std::uint32_t segments[equal_ranks_batch];  ///< The input: the segments to find winners for.
  /// The index of the node that ranks the segment lowest. In a tie it is the first such node.
  std::uint32_t winners[equal_ranks_batch];
  std::uint32_t ranks[equal_ranks_batch];  ///< The rank that this node gives the segment.
  std::uint32_t ties[equal_ranks_batch];   ///< Not 0 if another node gives the same lowest rank.
};

/// Finds the winner of each segment of the batch. `permutations` holds the permutation of every
/// node, at least one, each adapted to 2^`bits` segments. Takes about 0.4 ns for each pair of
/// node and segment with AVX2.
void find_winners_by_rank(std::span<const permutation> permutations, unsigned bits,
                          segment_batch& batch) noexcept;

/// Writes to `segments` the sixteen segments at the positions `rank`, `rank + 1`, and so on, of one
/// node's shuffled order. Positions beyond the last one wrap around to 0.
void segments_by_rank(const inverse_permutation& order, std::uint32_t rank, unsigned bits,
                      std::uint32_t (&segments)[equal_ranks_batch]) noexcept;

}  // namespace lifering::ring_detail
