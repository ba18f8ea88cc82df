// The placement `slots`. The circle is cut into equal segments, and a table holds the owner of each
// segment: the node that has the lowest score for it (see score.hpp).
//
// Scoring every node for every segment would take nodes x segments steps. We get the same result
// faster, in two phases. First, each node "bids" for the segments for which its own score is below
// a threshold; it can list those without looking at other nodes. The best bid for a segment is
// certain to be the winner, because all nodes that didn't bid have higher scores. Then only the few
// segments that got no bid are scored for all nodes.
//
// If only a few nodes change, the new table starts as a copy of the previous one; see
// build_incrementally().
#include <algorithm>
#include <array>
#include <bit>
#include <utility>

#include "base/check.hpp"
#include "base/containers/pages.hpp"
#include "base/text.hpp"
#include "ring/claims.hpp"
#include "ring/placement_rule.hpp"
#include "ring/rendezvous.hpp"

namespace lifering::ring_detail {
namespace {

constexpr std::uint32_t max_segment_bits = 22;

/// With fewer nodes than this, all of equal weight, we build the table by simply scoring every node
/// for every segment, which is then the fastest way.
constexpr std::size_t few_nodes = 16;

/// Whether the numbers of so many nodes fit in 16 bits.
constexpr bool fits_in_16_bits(std::size_t nodes) {
  return nodes <= 0xffff;
}

/// The owner of every segment. `Number` is the unsigned type in which the table stores a node
/// number.
template <class Number>
class segment_table : public owner_table {
 public:
  segment_table(unsigned bits, node_span nodes, const owner_table* previous,
                const node_changes& changes)
      : shift_(32 - bits), owners_(std::size_t{1} << bits), scores_(nodes, bits) {
    LIFERING_CHECK(nodes.size() == static_cast<Number>(nodes.size()));
    const bool has_same_number_type =
        fits_in_16_bits(changes.unchanged.size() - 1) == fits_in_16_bits(nodes.size());
    const auto* old = has_same_number_type ? static_cast<const segment_table*>(previous) : nullptr;
    if (old != nullptr && is_small_change(*old, changes)) {
      build_incrementally(*old, changes);
      return;
    }
    // A single node owns everything. This shortcut matters because every member builds such a ring
    // when it starts, while the application's thread waits.
    if (scores_.size() == 1) {
      std::fill_n(owners_.data(), size(), static_cast<Number>(scores_.number(0)));
      worst_score_ = scores_.greatest_score(0, scores_.segments() - 1);
    } else if (scores_.size() > 1) {
      scores_.has_equal_weights() ? bid_by_rank() : bid_by_score();
      assign_unowned([this](std::uint32_t segment) { return owners_[segment]; }, assigner());
    }
    if (old != nullptr) {
      moved_ = count_moved_since(*old, changes);
    } else if (previous != nullptr) {
      moved_ = count_moved_since(*previous, changes);
    }
  }

  node_number owner_at(std::uint32_t hash) const noexcept final { return owners_[hash >> shift_]; }

  void preference_list(std::uint32_t hash, std::span<node_number> list) const final {
    LIFERING_CHECK(list.size() <= scores_.size());
    std::array<node_score, max_short_list> best;
    std::vector<node_score> all;
    if (list.size() <= best.size()) {
      scores_.lowest_scores(hash >> shift_, std::span{best}.first(list.size()));
    } else {
      for (std::uint32_t node = 0; node < scores_.size(); ++node) {
        all.push_back(scores_.score(node, hash >> shift_));
      }
      std::partial_sort(all.begin(), all.begin() + std::ssize(list), all.end());
    }
    for (std::size_t i = 0; i < list.size(); ++i) {
      list[i] = scores_.number((all.empty() ? best[i] : all[i]).node);
    }
  }

  bool sort_by_preference(std::uint32_t hash, std::span<node_number> nodes) const final {
    LIFERING_CHECK(nodes.size() <= max_sorted);
    std::array<node_score, max_sorted> storage;
    const auto scores = std::span{storage}.first(nodes.size());
    std::ranges::transform(nodes, scores.begin(), [&](node_number number) {
      return scores_.score(*scores_.index_of(number), hash >> shift_);
    });
    std::sort(scores.begin(), scores.end());
    std::ranges::transform(scores, nodes.begin(),
                           [this](const node_score& each) { return scores_.number(each.node); });
    return true;
  }

  std::vector<point> arcs() const final {
    std::vector<point> arcs(size());
    for (std::uint32_t segment = 0; segment < arcs.size(); ++segment) {
      arcs[segment] = {((segment + 1) << shift_) - 1, owners_[segment]};
    }
    return arcs;
  }

  std::size_t size() const noexcept final { return scores_.segments(); }
  std::size_t bytes() const noexcept final {
    return sizeof *this + size() * sizeof(Number) + scores_.bytes();
  }

  /// How many hashes have another owner than in the previous table.
  std::uint64_t moved() const noexcept { return moved_; }

 private:
  void assign(std::uint32_t segment, std::uint32_t node) noexcept {
    owners_[segment] = static_cast<Number>(scores_.number(node));
  }

  /// Returns a callback that makes a node the owner of a segment, for bid() and assign_unowned().
  auto assigner() noexcept {
    return [this](std::uint32_t segment, std::uint32_t node) { assign(segment, node); };
  }

  /// The first phase of a build (see the top of this file) if all nodes have the same weight. Each
  /// node bids for the first segments of its shuffled order. The bid with the earliest position
  /// (rank) wins, so no scores are needed.
  void bid_by_rank() {
    if (scores_.size() < few_nodes) return;
    // Each node bids for the first `ranks` segments of its shuffled order. We choose `ranks` so
    // that only about one segment in 2^no_bid_log2 gets no bid (7/10 approximates ln 2). A segment
    // without a bid must later be scored for every node, so with more nodes we allow fewer of them.
    const auto no_bid_log2 = static_cast<std::uint64_t>(std::bit_width(scores_.size() / 8));
    const auto ranks =
        std::max(static_cast<std::uint32_t>(no_bid_log2 * size() * 7 / 10 / scores_.size()), 1U);
    // A bid is one word that holds the rank in its upper bits and the node in its lower bits. All
    // bits are inverted, so that the greatest bid wins and zeroed memory means "no bid yet".
    const auto node_bits = static_cast<unsigned>(std::bit_width(scores_.size() - 1));
    LIFERING_CHECK((std::uint64_t{ranks} + 1) << node_bits <= ~std::uint32_t{0});
    const auto bidder = [node_bits](std::uint32_t bid) { return ~bid & ((1U << node_bits) - 1); };
    const base::pages<std::uint32_t> best_bids(size());
    for (std::uint32_t node = 0; node < scores_.size(); ++node) {
      const inverse_permutation order{scores_.permutation_of(node)};
      std::uint32_t segments[equal_ranks_batch];
      for (std::uint32_t rank = 0; rank < ranks; ++rank) {
        if (rank % equal_ranks_batch == 0) segments_by_rank(order, rank, scores_.bits(), segments);
        const std::uint32_t segment = segments[rank % equal_ranks_batch];
        const std::uint32_t bid = ~((rank << node_bits) | node);
        std::uint32_t& best = best_bids[segment];
        if ((best ^ bid) >> node_bits != 0) [[likely]] {
          best = std::max(best, bid);
        } else if (scores_.beats(segment, node, bidder(best))) {  // The ranks are equal.
          best = bid;
        }
      }
    }
    for (std::uint32_t segment = 0; segment < size(); ++segment) {
      if (best_bids[segment] != 0) assign(segment, bidder(best_bids[segment]));
    }
    worst_score_ = scores_.greatest_score(0, ranks);
  }

  /// The first phase of a build (see the top of this file) if the weights differ. It chooses the
  /// threshold `worst_score_`, and gives each segment to its best node among those that score at
  /// most that.
  void bid_by_score() {
    // The chance that no node scores below t for a segment is 2^(-t * sum of weights). We choose
    // the threshold t so that this chance is 2^-no_bid_log2.
    const auto no_bid_log2 = static_cast<std::uint64_t>(std::bit_width(scores_.size() / 32));
    worst_score_ = (no_bid_log2 << (log_fraction_bits + 17)) / scores_.weights();
    for (std::uint32_t node = 0; node < scores_.size(); ++node) {
      bid(node, assigner());
    }
  }

  /// Goes through the segments for which this node's score is at most `worst_score_`, and calls
  /// `on_win(segment, node)` for each one that has no owner yet or whose owner it beats.
  void bid(std::uint32_t node, auto on_win) {
    const inverse_permutation order{scores_.permutation_of(node)};
    const std::uint32_t ranks = scores_.rank_beyond(node, worst_score_);
    for (std::uint32_t rank = 0; rank < ranks; ++rank) {
      std::uint32_t segment = rank;
      order.apply(segment, scores_.bits());
      // A score includes a pseudo-random tie-breaker, which can push the last of these segments
      // over the threshold. So check that one exactly.
      if (rank + 1 == ranks && scores_.score(node, segment).score > worst_score_) break;
      const node_number owner = owners_[segment];
      if (owner == no_node || scores_.beats(segment, node, *scores_.index_of(owner))) {
        on_win(segment, node);
      }
    }
  }

  /// The second phase of a build. For each segment for which `owner_of(segment)` is no_node, it
  /// scores all nodes and calls `on_win(segment, node)` with the winner.
  void assign_unowned(auto owner_of, auto on_win) {
    std::array<std::uint32_t, 64 * equal_ranks_batch> unowned;
    std::size_t count = 0;
    const auto decide = [&](std::size_t length) {
      worst_score_ = std::max(worst_score_, scores_.find_winners({unowned.data(), length}, on_win));
    };
    for (std::uint32_t segment = 0, end = scores_.segments(); segment < end; ++segment) {
      if (owner_of(segment) != no_node) [[likely]]
        continue;
      unowned[count++] = segment;
      if (count == unowned.size()) decide(std::exchange(count, 0));
    }
    decide(count);
  }

  /// Whether build_incrementally() is likely to be faster than a build from scratch.
  bool is_small_change(const segment_table& old, const node_changes& changes) const {
    // Each removed node costs about as many steps as the ring has segments, because its segments
    // must be scored for all other nodes. With more removed nodes than this, a full build is
    // faster.
    constexpr std::size_t max_leaves = 128;
    const auto leaves = static_cast<std::size_t>(
        std::count(changes.unchanged.begin() + 1, changes.unchanged.end(), no_node));
    const bool is_cheap_anyway = scores_.has_equal_weights() && scores_.size() <= few_nodes;
    // We do a full build once the total weight has grown by a quarter. An incremental build
    // examines every segment for which a new node scores below `worst_score_`. With more nodes that
    // threshold could be lower and save work, but only a full build lowers it.
    const bool has_tight_bound = scores_.weights() - scores_.weights() / 5 < old.least_weight_sum_;
    return leaves <= max_leaves && (leaves + changes.added.size()) * 8 <= old.scores_.size() &&
           has_tight_bound && (changes.added.empty() || !is_cheap_anyway);
  }

  /// Builds the table from the previous one. Segments whose owner is unchanged are copied, the
  /// others are scored again, and then each added node takes the segments that it wins.
  void build_incrementally(const segment_table& old, const node_changes& changes) {
    worst_score_ = old.worst_score_;
    least_weight_sum_ = std::min(least_weight_sum_, old.least_weight_sum_);
    const auto copy_owner = [from = old.owners_.data(), to = owners_.data(),
                             renumbered = changes.unchanged.data()](std::uint32_t segment) {
      return to[segment] = static_cast<Number>(renumbered[from[segment]]);
    };
    // Assigns a segment, and updates `moved_`, the number of hashes that have changed their owner.
    // If we have assigned the segment before in this build, we first undo what we counted then.
    const auto assign_and_count = [&](std::uint32_t segment, std::uint32_t node) {
      const node_number before = changes.same_name[old.owners_[segment]];
      if (owners_[segment] != no_node && owners_[segment] != before) moved_ -= 1U << shift_;
      assign(segment, node);
      if (owners_[segment] != before) moved_ += 1U << shift_;
    };
    assign_unowned(copy_owner, assign_and_count);
    for (const node_number added : changes.added) {
      if (const auto node = scores_.index_of(added)) bid(*node, assign_and_count);
    }
  }

  template <class Table>
  std::uint64_t count_moved_since(const Table& old, const node_changes& changes) const {
    std::uint64_t count = 0;
    for (std::uint32_t segment = 0, end = scores_.segments(); segment < end; ++segment) {
      count += changes.same_name[old.owner_at(segment << shift_)] != owners_[segment] ? 1U : 0U;
    }
    return count << shift_;
  }

  unsigned shift_;                 ///< A hash shifted right by this many bits is its segment.
  base::pages<Number> owners_;     ///< For each segment, the number of the node that owns it.
  rendezvous scores_;              ///< Computes each node's score for a segment.
  std::uint64_t worst_score_ = 0;  ///< No owner's score for its segment is above this bound.
  /// The smallest total weight of the nodes since the last full build. Once the total has grown
  /// well beyond this, is_small_change() forces a full build, which speeds up later changes.
  std::uint64_t least_weight_sum_ = scores_.weights();
  std::uint64_t moved_ = 0;  ///< How many hashes have another owner than in the previous table.
};

class slots_placement final : public placement_rule {
 public:
  std::optional<problem> validate(const placement_options& options) const override {
    using std::to_string;
    if (options.segment_bits < 1 || options.segment_bits > max_segment_bits) {
      return invalid_placement("invalid segment_bits value " + to_string(options.segment_bits) +
                               ": expected 1 to " + to_string(max_segment_bits) +
                               " (the base-2 logarithm of the segment count)");
    }
    const placement_options defaults;
    std::string unused;
    if (options.vnodes != defaults.vnodes)
      unused = "vnodes option (set to " + to_string(options.vnodes) + ')';
    if (options.label != defaults.label)
      unused = "label option (set to " + base::quoted(options.label) + ')';
    if (unused.empty()) return std::nullopt;
    return invalid_placement(
        "the slots placement does not support the " + unused +
        "; use segment_bits instead, or switch to the classic or mixed placement");
  }

  std::optional<problem> validate(const placement_options&, node_span) const override {
    return std::nullopt;
  }

  /// Warns about the nodes that win no segment.
  std::vector<std::string> warnings(const placement_options& options,
                                    node_span nodes) const override {
    // We can skip building the table if each node's expected share is at least 64 segments, because
    // the chance that such a node gets none is only e^-64.
    std::uint64_t total = 0;
    for (const auto& node : nodes)
      total += node->weight.thousandths();
    const auto surely_wins_a_segment = [&](const auto& node) {
      const std::uint64_t thousandths = node->weight.thousandths();
      return thousandths == 0 || (thousandths << options.segment_bits) / 64 >= total;
    };
    if (std::ranges::all_of(nodes, surely_wins_a_segment)) return {};
    const auto table = build(options, nodes, nullptr, {}).table;
    std::vector<bool> owns(nodes.size() + 1);
    for (const point& arc : table->arcs()) {
      owns[arc.owner] = true;
    }
    std::vector<std::string> keyless;
    for (std::size_t i = 0; i < nodes.size(); ++i) {
      if (!nodes[i]->weight.owns_nothing() && !owns[i + 1]) keyless.push_back(nodes[i]->name);
    }
    if (keyless.empty()) return {};
    return {base::name_list(keyless) + " will receive no keys because the ring has only " +
            std::to_string(table->size()) + " segments (2^" +
            std::to_string(std::bit_width(table->size()) - 1) +
            "); increase the segment_bits option, or make the node weights more even"};
  }

  void add_to_id(const placement_options& options, hash64& id) const noexcept override {
    id.add(options.segment_bits);
  }

  built_table build(const placement_options& options, node_span nodes, const owner_table* previous,
                    const node_changes& changes) const override {
    const auto build_with = [&]<class Number>(Number) -> built_table {
      const auto table =
          std::make_shared<table_with_lookups<segment_table<Number>, key_hasher<true>>>(
              key_hasher<true>{options}, std::max(options.segment_bits, min_table_bits), nodes,
              previous, changes);
      return {table, table->moved()};
    };
    return fits_in_16_bits(nodes.size()) ? build_with(std::uint16_t{})
                                         : build_with(std::uint32_t{});
  }

  /// For each segment, we estimate 1 ns to allocate the table, plus 1 ns per node in a small ring
  /// or 2 ns per changed node in a large one.
  std::uint64_t build_nanoseconds(const placement_options& options, std::uint64_t /*points*/,
                                  std::uint64_t nodes,
                                  std::uint64_t changes) const noexcept override {
    return (1 + (nodes <= few_nodes ? nodes : 2 * changes)) << options.segment_bits;
  }
};

}  // namespace

const placement_rule& slots_rule() noexcept {
  static constexpr slots_placement rule;
  return rule;
}

}  // namespace lifering::ring_detail
