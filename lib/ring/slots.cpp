// The placement `slots`: the circle is cut into equal segments, and a table holds the winner of
// weighted rendezvous hashing (score.hpp) for each of them.
//
// Scoring every node for every segment would take nodes x segments steps. Instead each node first
// bids for the segments that it ranks best, which it can list without looking at other nodes; only
// the few segments without a bid are then scored for all nodes.
#include <algorithm>
#include <array>
#include <bit>
#include <utility>

#include "base/check.hpp"
#include "base/containers/pages.hpp"
#include "base/text.hpp"
#include "ring/placement_rule.hpp"
#include "ring/rendezvous.hpp"

namespace lifering::ring_detail {
namespace {

constexpr std::uint32_t segment_bits_min = 10;
constexpr std::uint32_t segment_bits_max = 22;

/// Up to so many nodes of equal weight, scoring all of them for every segment is faster than bids.
constexpr std::size_t few_nodes = 16;

/// Whether the numbers of so many nodes fit in 16 bits.
constexpr bool is_narrow(std::size_t nodes) {
  return nodes <= 0xffff;
}

/// `Number` is the unsigned type in which the table stores a node number.
template <class Number>
class segment_table : public owner_table {
 public:
  segment_table(unsigned bits, node_span nodes, const owner_table* previous,
                const node_changes& changes)
      : shift_(32 - bits), owners_(std::size_t{1} << bits), scores_(nodes, bits) {
    LIFERING_CHECK(nodes.size() == static_cast<Number>(nodes.size()));
    const bool has_same_width = is_narrow(changes.unchanged.size() - 1) == is_narrow(nodes.size());
    const auto* old = has_same_width ? static_cast<const segment_table*>(previous) : nullptr;
    if (old != nullptr && is_small_change(*old, changes)) {
      inherit(*old, changes);
      return;
    }
    if (scores_.size() == 1) {  // Every member starts so, on the caller's thread.
      std::fill_n(owners_.data(), size(), static_cast<Number>(scores_.number(0)));
      worst_score_ = scores_.greatest_score(0, scores_.segments() - 1);
    } else if (scores_.size() > 1) {
      scores_.of_equal_weights() ? bid_by_rank() : bid_by_score();
      assign_unowned([this](std::uint32_t segment) { return owners_[segment]; }, assigner());
    }
    if (old != nullptr) {
      moved_ = moved_from(*old, changes);
    } else if (previous != nullptr) {
      moved_ = moved_from(*previous, changes);
    }
  }

  node_number owner_at(std::uint32_t place) const noexcept final {
    return owners_[place >> shift_];
  }

  void preference_list(std::uint32_t place, std::span<node_number> list) const final {
    LIFERING_CHECK(list.size() <= scores_.size());
    std::array<fit, short_list_max> best;
    std::vector<fit> all;
    if (list.size() <= best.size()) {
      scores_.nearest(place >> shift_, std::span{best}.first(list.size()));
    } else {
      for (std::uint32_t node = 0; node < scores_.size(); ++node) {
        all.push_back(scores_.of(node, place >> shift_));
      }
      std::partial_sort(all.begin(), all.begin() + std::ssize(list), all.end());
    }
    for (std::size_t i = 0; i < list.size(); ++i) {
      list[i] = scores_.number((all.empty() ? best[i] : all[i]).node);
    }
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

  /// Places whose owner has another name than in the previous table.
  std::uint64_t moved() const noexcept { return moved_; }

 private:
  void assign(std::uint32_t segment, std::uint32_t node) noexcept {
    owners_[segment] = static_cast<Number>(scores_.number(node));
  }

  auto assigner() noexcept {
    return [this](std::uint32_t segment, std::uint32_t node) { assign(segment, node); };
  }

  /// Bids of nodes of equal weight: the smallest rank wins, and no logarithm is needed.
  void bid_by_rank() {
    if (scores_.size() < few_nodes) return;
    // With so many bids from each node, one segment in about 2^halvings gets none.
    const auto halvings = static_cast<std::uint64_t>(std::bit_width(scores_.size() / 8));
    const auto ranks = static_cast<std::uint32_t>(halvings * size() * 7 / 10 / scores_.size());
    // A bid is the rank followed by the node, with all bits inverted: the greatest wins, 0 is none.
    const auto node_bits = static_cast<unsigned>(std::bit_width(scores_.size() - 1));
    LIFERING_CHECK((std::uint64_t{ranks} + 1) << node_bits <= ~std::uint32_t{0});
    const auto bidder = [node_bits](std::uint32_t bid) { return ~bid & ((1U << node_bits) - 1); };
    const base::pages<std::uint32_t> best_bids(size());
    for (std::uint32_t node = 0; node < scores_.size(); ++node) {
      const inverse_permutation order{scores_.order(node)};
      std::uint32_t segments[equal_ranks_batch];
      for (std::uint32_t rank = 0; rank < ranks; ++rank) {
        if (rank % equal_ranks_batch == 0) segments_by_rank(order, rank, scores_.bits(), segments);
        const std::uint32_t segment = segments[rank % equal_ranks_batch];
        const std::uint32_t bid = ~((rank << node_bits) | node);
        std::uint32_t& best = best_bids[segment];
        if ((best ^ bid) >> node_bits != 0) [[likely]] {
          best = std::max(best, bid);
        } else if (scores_.prefers(segment, node, bidder(best))) {  // The ranks are equal.
          best = bid;
        }
      }
    }
    for (std::uint32_t segment = 0; segment < size(); ++segment) {
      if (best_bids[segment] != 0) assign(segment, bidder(best_bids[segment]));
    }
    worst_score_ = scores_.greatest_score(0, ranks);
  }

  /// Bids of nodes of any weights: the smallest score wins.
  void bid_by_score() {
    // The chance that a segment has no score below t is 2^(-t * weights).
    const auto halvings = static_cast<std::uint64_t>(std::bit_width(scores_.size() / 32));
    worst_score_ = (halvings << (log_places + 17)) / scores_.weights();
    for (std::uint32_t node = 0; node < scores_.size(); ++node) {
      bid(node, assigner());
    }
  }

  /// Calls `on_win(segment, node)` where the node's score is within worst_score_ and beats the
  /// owner's.
  void bid(std::uint32_t node, auto on_win) {
    const inverse_permutation order{scores_.order(node)};
    const std::uint32_t ranks = scores_.rank_beyond(node, worst_score_);
    for (std::uint32_t rank = 0; rank < ranks; ++rank) {
      const std::uint32_t segment = order.segment(rank, scores_.bits());
      // Only the last of these ranks can have a score beyond the bound.
      if (rank + 1 == ranks && scores_.of(node, segment).score > worst_score_) break;
      const node_number owner = owners_[segment];
      if (owner == no_node || scores_.prefers(segment, node, *scores_.index_of(owner))) {
        on_win(segment, node);
      }
    }
  }

  /// Scores all nodes for each segment for which `owner_of(segment)` is no_node, and calls
  /// `on_win(segment, node)` with the winner.
  void assign_unowned(auto owner_of, auto on_win) {
    std::array<std::uint32_t, 64 * equal_ranks_batch> unowned;
    std::size_t count = 0;
    const auto decide = [&](std::size_t length) {
      worst_score_ = std::max(worst_score_, scores_.decide({unowned.data(), length}, on_win));
    };
    for (std::uint32_t segment = 0, end = scores_.segments(); segment < end; ++segment) {
      if (owner_of(segment) != no_node) [[likely]]
        continue;
      unowned[count++] = segment;
      if (count == unowned.size()) decide(std::exchange(count, 0));
    }
    decide(count);
  }

  /// Whether starting from the previous owners is faster than bids from all nodes.
  bool is_small_change(const segment_table& old, const node_changes& changes) const {
    constexpr std::size_t many_leaves = 128;  // Each leave costs a step for every segment.
    const auto leaves = static_cast<std::size_t>(
        std::count(changes.unchanged.begin() + 1, changes.unchanged.end(), no_node));
    const bool is_cheap_anyway = scores_.of_equal_weights() && scores_.size() <= few_nodes;
    // Joins improve the scores but not worst_score_, so it is renewed after growth by a quarter.
    const bool has_tight_bound = scores_.weights() - scores_.weights() / 5 < old.least_weights_;
    return leaves <= many_leaves && (leaves + changes.added.size()) * 8 <= old.scores_.size() &&
           has_tight_bound && (changes.added.empty() || !is_cheap_anyway);
  }

  /// Unchanged nodes keep their segments, except for those that an added node outbids.
  void inherit(const segment_table& old, const node_changes& changes) {
    worst_score_ = old.worst_score_;
    least_weights_ = std::min(least_weights_, old.least_weights_);
    const auto copy_owner = [from = old.owners_.data(), to = owners_.data(),
                             renumbered = changes.unchanged.data()](std::uint32_t segment) {
      return to[segment] = static_cast<Number>(renumbered[from[segment]]);
    };
    // Counting here saves a pass over the table. A segment may be won more than once.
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
  std::uint64_t moved_from(const Table& old, const node_changes& changes) const {
    std::uint64_t count = 0;
    for (std::uint32_t segment = 0, end = scores_.segments(); segment < end; ++segment) {
      count += changes.same_name[old.owner_at(segment << shift_)] != owners_[segment] ? 1U : 0U;
    }
    return count << shift_;
  }

  unsigned shift_;  ///< From a place to its segment.
  base::pages<Number> owners_;
  rendezvous scores_;
  std::uint64_t worst_score_ = 0;  ///< No owner's score for its segment is above this bound.
  /// The smallest sum of weights since worst_score_ was last computed from scratch.
  std::uint64_t least_weights_ = scores_.weights();
  std::uint64_t moved_ = 0;
};

class segments_rule final : public placement_rule {
 public:
  std::optional<problem> validate(const placement_options& options) const override {
    using std::to_string;
    if (options.segments < segment_bits_min || options.segments > segment_bits_max) {
      return invalid_placement("segments is " + to_string(options.segments) + "; use " +
                               to_string(segment_bits_min) + " to " + to_string(segment_bits_max) +
                               ", the base-2 logarithm of their number");
    }
    const placement_options defaults;
    std::string unused;
    if (options.vnodes != defaults.vnodes) unused = "vnodes is " + to_string(options.vnodes);
    if (options.label != defaults.label) unused = "label is " + base::quoted(options.label);
    if (unused.empty()) return std::nullopt;
    return invalid_placement(unused +
                             ", of no use to slots; set segments, or choose classic or mixed");
  }

  std::optional<problem> validate(const placement_options& /*options*/,
                                  node_span /*nodes*/) const override {
    return std::nullopt;
  }

  /// Names the nodes that win no segment.
  std::vector<std::string> warnings(const placement_options& options,
                                    node_span nodes) const override {
    // A node that expects 64 segments gets none with probability e^-64, which spares the build.
    std::uint64_t total = 0;
    for (const auto& node : nodes)
      total += node->weight.thousandths();
    const auto is_safe = [&](const auto& node) {
      const std::uint64_t own = node->weight.thousandths();
      return own == 0 || (own << options.segments) / 64 >= total;
    };
    if (std::all_of(nodes.begin(), nodes.end(), is_safe)) return {};
    const auto table = build(options, nodes, nullptr, {}).table;
    std::vector<bool> owns(nodes.size() + 1);
    for (const point& arc : table->arcs()) {
      owns[arc.owner] = true;
    }
    constexpr std::size_t named_max = 5;
    std::size_t count = 0;
    std::string names;
    for (std::size_t i = 0; i < nodes.size(); ++i) {
      if (nodes[i]->weight.owns_nothing() || owns[i + 1]) continue;
      if (++count <= named_max) names += (names.empty() ? "" : ", ") + base::quoted(nodes[i]->name);
    }
    if (count == 0) return {};
    if (count > named_max) names += " and " + std::to_string(count - named_max) + " more";
    return {"segments is " + std::to_string(options.segments) + ", and of these " +
            std::to_string(table->size()) + " segments none is left for " + names +
            "; use more segments, or weights that differ less"};
  }

  void add_to_id(const placement_options& options, hash64& id) const noexcept override {
    id.add(options.segments).add(std::uint64_t{0});  // The 0 keeps the id that older members have.
  }

  built_table build(const placement_options& options, node_span nodes, const owner_table* previous,
                    const node_changes& changes) const override {
    const auto build_with = [&]<class Number>(Number) -> built_table {
      const auto table =
          std::make_shared<table_with_lookups<segment_table<Number>, key_hash<true>>>(
              key_hash<true>{options}, options.segments, nodes, previous, changes);
      return {table, table->moved()};
    };
    return is_narrow(nodes.size()) ? build_with(std::uint16_t{}) : build_with(std::uint32_t{});
  }

  /// The new table's pages, fresh from the system, cost as much as one pass over the segments.
  std::uint64_t build_nanoseconds(const placement_options& options, std::uint64_t /*points*/,
                                  std::uint64_t nodes,
                                  std::uint64_t changes) const noexcept override {
    return (1 + (nodes <= few_nodes ? nodes : 2 * changes)) << options.segments;
  }
};

}  // namespace

const placement_rule& slots_rule() noexcept {
  static constexpr segments_rule rule;
  return rule;
}

}  // namespace lifering::ring_detail
