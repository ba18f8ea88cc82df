#include "ring/equal_ranks.hpp"

#include <cstring>

#include "base/check.hpp"
#include "ring/widest_vectors.hpp"

namespace lifering::ring_detail {
namespace {

// We use the compiler's generic vector types instead of intrinsics, so that the same code compiles
// to whatever vector instructions the target CPU has.
constexpr std::size_t lanes = 8;
/// The vectors needed to hold one batch.
constexpr std::size_t vectors = equal_ranks_batch / lanes;
using words = std::uint32_t __attribute__((vector_size(lanes * 4)));
using signed_words = std::int32_t __attribute__((vector_size(lanes * 4)));

/// The start value of a search for the smallest rank. It is the largest signed number, because we
/// compare ranks (all below 2^22) as signed, for which the vector instruction is cheaper.
constexpr std::uint32_t beyond_all_ranks = 0x7fff'ffff;

__attribute__((always_inline)) inline void rank_batch(std::span<const permutation> permutations,
                                                      unsigned bits,
                                                      segment_batch& batch) noexcept {
  words segment[vectors];
  words best[vectors];
  words winner[vectors]{};
  words tie[vectors]{};
  std::memcpy(segment, batch.segments, sizeof segment);
  for (std::size_t v = 0; v < vectors; ++v) {
    best[v] = words{} + beyond_all_ranks;
  }
  for (std::uint32_t node = 0; node < permutations.size(); ++node) {
    for (std::size_t v = 0; v < vectors; ++v) {
      words x = segment[v];
      permutations[node].apply(x, bits);
      const auto rank = reinterpret_cast<signed_words>(x);
      const auto least = reinterpret_cast<signed_words>(best[v]);
      const auto less = reinterpret_cast<words>(rank < least);
      const auto same = reinterpret_cast<words>(rank == least);
      best[v] = (x & less) | (best[v] & ~less);
      winner[v] = ((words{} + node) & less) | (winner[v] & ~less);
      tie[v] = (tie[v] | same) & ~less;
    }
  }
  std::memcpy(batch.ranks, best, sizeof best);
  std::memcpy(batch.winners, winner, sizeof winner);
  std::memcpy(batch.ties, tie, sizeof tie);
}

__attribute__((always_inline)) inline void invert_batch(const inverse_permutation& order,
                                                        std::uint32_t rank, unsigned bits,
                                                        std::uint32_t* segments) noexcept {
  constexpr words steps{0, 1, 2, 3, 4, 5, 6, 7};
  for (std::size_t v = 0; v < vectors; ++v) {
    words x = steps + rank + static_cast<std::uint32_t>(v * lanes);
    order.apply(x, bits);
    std::memcpy(segments + v * lanes, &x, sizeof x);
  }
}

}  // namespace

void find_winners_by_rank(std::span<const permutation> permutations, unsigned bits,
                          segment_batch& batch) noexcept {
  LIFERING_CHECK(!permutations.empty());
  with_widest_vectors<rank_batch>(permutations, bits, batch);
}

void segments_by_rank(const inverse_permutation& order, std::uint32_t rank, unsigned bits,
                      std::uint32_t (&segments)[equal_ranks_batch]) noexcept {
  with_widest_vectors<invert_batch>(order, rank, bits, segments);
}

}  // namespace lifering::ring_detail
