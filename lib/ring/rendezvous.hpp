// Rendezvous hashing for the placement `slots`: compares the scores (score.hpp) that a set of nodes
// have for a segment, to find the segment's owner and its replicas.
#pragma once

#include <algorithm>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "ring/equal_ranks.hpp"
#include "ring/point.hpp"
#include "ring/score.hpp"

namespace lifering::ring_detail {

/// A node's score for a segment, with the values that break ties. The smaller `fit` wins. Two
/// different nodes never compare equal.
struct fit {
  std::uint64_t score;
  std::uint64_t draw;
  std::uint32_t node;  ///< The node's index among the nodes of positive weight, sorted by name.

  friend auto operator<=>(const fit&, const fit&) = default;
};

/// The nodes of positive weight, stored so that many can be scored at once. Immutable. In this
/// class, `node` always means an index among these nodes, and not a node_number.
class rendezvous {
 public:
  /// Prepares these nodes for a ring of 2^bits segments.
  rendezvous(node_span nodes, unsigned bits);

  std::size_t size() const noexcept { return nodes_.size(); }
  unsigned bits() const noexcept { return bits_; }
  std::uint32_t segments() const noexcept { return std::uint32_t{1} << bits_; }
  std::uint64_t weights() const noexcept { return weights_; }

  node_number number(std::uint32_t node) const noexcept { return nodes_[node].number; }
  /// The inverse of number(); nothing for a node of weight 0.
  std::optional<std::uint32_t> index_of(node_number number) const noexcept {
    return indexes_[number - 1];
  }
  const permutation& order(std::uint32_t node) const noexcept { return orders_[node]; }
  bool of_equal_weights() const noexcept { return equal_weights_; }

  /// Computes a node's score for a segment.
  fit of(std::uint32_t node, std::uint32_t segment) const noexcept {
    const scored_node& n = nodes_[node];
    const std::uint64_t draw = draw_of(orders_[node], segment, bits_);
    return {score_of(draw, bits_, n.reciprocal), draw, node};
  }

  /// Whether node `a` beats node `b` for a segment; the same as `of(a, segment) < of(b, segment)`.
  /// If both have the same weight, comparing their ranks is enough and saves the logarithms,
  /// because a higher rank never gives a lower score.
  bool prefers(std::uint32_t segment, std::uint32_t a, std::uint32_t b) const noexcept {
    const scored_node& first = nodes_[a];
    const scored_node& second = nodes_[b];
    if (first.thousandths != second.thousandths) {
      return of(a, segment) < of(b, segment);
    }
    const std::uint32_t first_rank = orders_[a].rank(segment, bits_);
    const std::uint32_t second_rank = orders_[b].rank(segment, bits_);
    return first_rank != second_rank ? first_rank < second_rank : of(a, segment) < of(b, segment);
  }

  /// The lowest score that a node can have for the segment of that rank: the score with fraction 0.
  std::uint64_t least_score(std::uint32_t node, std::uint32_t rank) const noexcept {
    return score_of(std::uint64_t{rank} << fraction_bits, bits_, nodes_[node].reciprocal);
  }

  /// The highest score that a node can have for the segment of that rank: the score with the
  /// largest fraction.
  std::uint64_t greatest_score(std::uint32_t node, std::uint32_t rank) const noexcept {
    const std::uint64_t draw = ((std::uint64_t{rank} + 1) << fraction_bits) - 1;
    return score_of(draw, bits_, nodes_[node].reciprocal);
  }

  /// The first rank from which a node's scores are certain to exceed `limit`, or segments() if
  /// there is no such rank.
  std::uint32_t rank_beyond(std::uint32_t node, std::uint64_t limit) const noexcept;

  /// Writes the nodes with the lowest scores for a segment to `best`, the winner first. Returns how
  /// many it wrote, which is the smaller of best.size() and size(). It examines every node, at
  /// about 0.4 ns each with AVX2.
  std::size_t nearest(std::uint32_t segment, std::span<fit> best) const noexcept;

  /// Calls `each(segment, winning node)` for these segments, and returns an upper bound of the
  /// winners' scores. Needs at least one node; about 0.4 ns for each node and segment with AVX2.
  template <class Each>
  std::uint64_t decide(std::span<const std::uint32_t> segments, Each each) const {
    std::uint64_t worst_score = 0;
    const auto winner_by_score = [&](std::uint32_t segment) {
      fit best;
      nearest(segment, {&best, 1});
      worst_score = std::max(worst_score, best.score);
      return best.node;
    };
    if (!equal_weights_) {
      for (const std::uint32_t segment : segments) {
        each(segment, winner_by_score(segment));
      }
      return worst_score;
    }
    std::uint32_t worst_rank = 0;
    segment_batch batch{};
    for (std::size_t first = 0; first < segments.size(); first += equal_ranks_batch) {
      const std::size_t count = std::min(equal_ranks_batch, segments.size() - first);
      std::copy_n(segments.begin() + static_cast<std::ptrdiff_t>(first), count, batch.segments);
      decide_by_rank(orders_, bits_, batch);
      for (std::size_t i = 0; i < count; ++i) {
        const std::uint32_t segment = batch.segments[i];
        each(segment, batch.ties[i] == 0 ? batch.winners[i] : winner_by_score(segment));
        worst_rank = std::max(worst_rank, batch.ranks[i]);
      }
    }
    return greatest_score(0, worst_rank);
  }

  std::size_t bytes() const noexcept;

 private:
  struct scored_node {
    std::uint64_t reciprocal;
    node_number number;
    std::uint32_t thousandths;
  };

  // The permutations of eight nodes, stored field by field so that one vector instruction can load
  // the same field of all eight.
  static constexpr std::size_t lanes = 8;
  struct alignas(32) lane_group {
    std::uint32_t flips[lanes];
    std::uint32_t first[lanes];
    std::uint32_t second[lanes];
    std::uint32_t third[lanes];
    std::uint32_t offset[lanes];

    /// The smallest weight divided by this node's weight, times 2^(32 - bits), rounded down.
    std::uint32_t lightness[lanes];
  };

  /// Converts a score into a limit for the cheap bound `rank * lightness`. A node whose bound
  /// exceeds this limit can't have that score or a lower one.
  std::uint32_t bound_of(std::uint64_t score) const noexcept;

  friend struct rendezvous_kernel;

  unsigned bits_ = 0;
  std::uint32_t lightest_ = 0;
  std::uint64_t weights_ = 0;
  bool equal_weights_ = false;  ///< False without nodes.
  std::vector<permutation> orders_;
  std::vector<scored_node> nodes_;
  std::vector<lane_group> groups_;
  std::vector<std::optional<std::uint32_t>> indexes_;
};

}  // namespace lifering::ring_detail
