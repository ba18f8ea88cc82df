// Computes a key's preference list, with its replicas spread over zones and some nodes filtered
// out.
#pragma once

#include <algorithm>
#include <array>
#include <lifering/ring.hpp>
#include <optional>
#include <tuple>

#include "base/check.hpp"
#include "ring/snapshot.hpp"

namespace lifering::ring_detail {

/// Goes through the preference list of one hash: its owner, and then the nodes that would take
/// over, in order. It fetches only as much of the list from the table as the caller needs.
///
/// To spread replicas over zones, the nodes are visited in rounds. Round 0 has the first node of
/// each zone, round 1 the second node of each zone, and so on. Within a round, the nodes keep the
/// table's order. Nodes that have pinned or claimed the hash's segment (its claimants) come before
/// all rounds, and count for their zones. A node without a zone is in no round: it comes just
/// before the first node that would overtake it.
class preference_reader {
 public:
  /// `expected_count` is the number of nodes that the caller expects to look at.
  preference_reader(const snapshot& state, std::uint32_t hash, std::size_t expected_count,
                    const node_filter* skip)
      : state_(state), hash_(hash), expected_count_(expected_count), skip_(skip) {
    short_storage_[0] = state.table().owner_at(hash);
    size_ = short_storage_[0] == no_node ? 0 : state.candidate_count();
    if (const claimed_segment* claimed = state.claim_at(hash)) claimants_ = claimed->claimants;
    for (const ring_node* claimant : claimants_)
      unplaced_claimants_ += state.is_placed(*claimant) ? 0U : 1U;
    size_ += unplaced_claimants_;
  }
  preference_reader(const preference_reader&) = delete;
  preference_reader& operator=(const preference_reader&) = delete;

  /// Calls `visit(number)` for the nodes in the table's order, until it returns true.
  template <class Visit>
  void visit_ignoring_zones(Visit visit) {
    for (std::size_t i = 0; i < size_; ++i) {
      if (i == numbers_.size()) read_more();
      if (!is_skipped(i) && visit(numbers_[i])) return;
    }
  }

  /// Calls `visit(number)` for the first node of each zone, then for the second node of each zone,
  /// and so on, until it returns true. Wherever it stops, the visited nodes are spread over the
  /// zones as evenly as possible.
  template <class Visit>
  void visit_in_rounds(Visit visit) {
    if (state_.zones_larger_than(0) <= 1) return visit_ignoring_zones(visit);
    // Fetch up to twice as many nodes as the caller wants, because we will skip those whose zone
    // has been visited already.
    expected_count_ = std::max(expected_count_, std::min(2 * expected_count_, short_size));
    std::size_t known_rounds = 0;
    for (; known_rounds < claimants_.size(); ++known_rounds) {
      if (known_rounds == numbers_.size()) read_more();
      rounds_[known_rounds] = round_of(known_rounds);
      if (!is_skipped(known_rounds) && visit(numbers_[known_rounds])) return;
    }
    std::size_t reached = claimants_.size();
    const auto visit_unzoned_before = [&](std::size_t end) {
      for (; reached < end; ++reached) {
        if (reached == numbers_.size()) read_more();
        if (node(reached).zone.empty() && !is_skipped(reached) && visit(numbers_[reached]))
          return true;
      }
      return false;
    };
    // Round r visits the (r + 1)-th node of each zone, so it exists if some zone has more than r
    // nodes. The snapshot's zone sizes omit the `unplaced_claimants_`, which serve only explicitly
    // assigned segments. To be safe, we assume that all of those are in the largest zone.
    const auto has_round = [this](std::uint32_t round) {
      return state_.zones_larger_than(round - std::min(round, unplaced_claimants_)) > 0;
    };
    for (std::uint32_t round = 0; has_round(round); ++round) {
      std::size_t missing = state_.zones_larger_than(round) + unplaced_claimants_;
      for (std::size_t i = 0; i < size_ && missing > 0; ++i) {
        if (i > 1 && i == numbers_.size()) {
          if (const std::optional<bool> is_done = finish_round_directly(round, visit)) {
            if (*is_done) return;
            break;
          }
        }
        if (i == numbers_.size()) read_more();
        if (i == known_rounds) rounds_[known_rounds++] = round_of(i);
        if (rounds_[i] != round) continue;
        if (i >= claimants_.size() && (visit_unzoned_before(i) || visit(numbers_[i]))) return;
        --missing;
      }
    }
    visit_unzoned_before(size_);
  }

 private:
  static constexpr std::size_t short_size = owner_table::max_short_list;
  /// Stored in `rounds_` for a node that is skipped or has no zone, so that no round visits it.
  static constexpr std::uint32_t never_visited = ~std::uint32_t{0};

  const ring_node& node(std::size_t i) const { return *state_.by_number()[numbers_[i]]; }
  std::uint32_t zone(std::size_t i) const { return state_.zone_of(numbers_[i]); }
  bool is_skipped(std::size_t i) const { return skip_ != nullptr && (*skip_)(node(i)); }

  /// The pass over the zones in which the i-th node of the list is visited: 0 for the first node of
  /// its zone, 1 for the second, and so on.
  std::uint32_t round_of(std::size_t i) const {
    if (node(i).zone.empty() || is_skipped(i)) return never_visited;
    for (std::size_t earlier = i; earlier-- > 0;) {
      if (rounds_[earlier] != never_visited && zone(earlier) == zone(i))
        return rounds_[earlier] + 1;
    }
    return 0;
  }

  /// Visits the rest of a round, whose known nodes have been visited. The next node of a small or
  /// skipped zone can be anywhere in the list, so we compare only the nodes of the missing zones.
  /// Returns whether `visit` has returned true, or nothing if the caller must read on instead.
  template <class Visit>
  std::optional<bool> finish_round_directly(std::uint32_t round, Visit& visit) const {
    if (!claimants_.empty() || state_.has_unzoned_nodes() || numbers_.size() > short_size)
      return std::nullopt;
    const auto was_visited = [&](std::uint32_t index) {
      for (std::size_t i = 0; i < numbers_.size(); ++i) {
        if (rounds_[i] == round && zone(i) == index) return true;
      }
      return false;
    };
    // In a zone with an eighth of the nodes, reading on soon finds the next one.
    const std::size_t max_count = std::min(owner_table::max_sorted, size_ / 8 + 1);
    std::array<node_number, owner_table::max_sorted> rest;
    std::size_t count = 0;
    for (const std::vector<node_number>& missing : state_.zones()) {
      if (missing.size() <= round || was_visited(state_.zone_of(missing.front()))) continue;
      if (skip_ == nullptr && missing.size() > max_count) return std::nullopt;
      for (const node_number number : missing) {
        if (skip_ != nullptr && (*skip_)(*state_.by_number()[number])) continue;
        if (count == max_count) return std::nullopt;
        rest[count++] = number;
      }
    }
    if (count > 1 && !state_.table().sort_by_preference(hash_, {rest.data(), count}))
      return std::nullopt;
    for (std::size_t i = 0; i < count; ++i) {
      // The node belongs to this round if exactly `round` nodes of its zone come before it.
      std::uint32_t earlier = 0;
      for (std::size_t j = i; j-- > 0 && earlier <= round;)
        earlier += state_.zone_of(rest[j]) == state_.zone_of(rest[i]) ? 1U : 0U;
      if (earlier == round && visit(rest[i])) return true;
    }
    return false;
  }

  /// Fetches a longer prefix of the list. The first call fetches as many nodes as the caller
  /// expects to need. Later calls fetch as many as fit without an allocation, and then four times
  /// as many each time.
  void read_more() {
    const std::size_t known = numbers_.size();
    const node_number last_known = numbers_.back();
    std::size_t wanted = known < short_size ? short_size : 4 * known;
    if (known < expected_count_) wanted = expected_count_;
    wanted = std::min(wanted, size_);
    if (wanted > short_size) {
      std::vector<std::uint32_t> larger(2 * wanted);
      std::copy_n(rounds_, known, larger.data() + wanted);
      long_storage_ = std::move(larger);
      rounds_ = long_storage_.data() + wanted;
    }
    numbers_ = {wanted > short_size ? long_storage_.data() : short_storage_.data(), wanted};
    state_.table().preference_list(hash_,
                                   numbers_.first(std::min(wanted, size_ - unplaced_claimants_)));
    if (!claimants_.empty()) put_claimants_first();
    // The longer list must begin with the nodes that we already had.
    LIFERING_CHECK(numbers_[known - 1] == last_known);
  }

  /// Puts the nodes that have pinned or claimed this segment at the front of `numbers_`, ahead of
  /// the nodes that the placement chose. The list keeps its length, so its last nodes may drop out.
  void put_claimants_first() {
    const auto is_claimant = [this](node_number number) {
      return std::ranges::find(claimants_, state_.by_number()[number]) != claimants_.end();
    };
    const auto placed = numbers_.first(std::min(numbers_.size(), size_ - unplaced_claimants_));
    std::ignore = std::remove_if(placed.begin(), placed.end(), is_claimant);
    const std::size_t leading = std::min(claimants_.size(), numbers_.size());
    std::shift_right(numbers_.begin(), numbers_.end(), static_cast<std::ptrdiff_t>(leading));
    for (std::size_t i = 0; i < leading; ++i)
      numbers_[i] = state_.number_of(*claimants_[i]);
  }

  const snapshot& state_;
  std::uint32_t hash_;
  std::size_t expected_count_;
  const node_filter* skip_;
  std::size_t size_;  ///< The length of the whole list.
  std::span<const ring_node* const> claimants_;
  /// How many nodes are explicitly assigned this segment (pinned or claimed), but get no keys from
  /// the normal placement. The placement's preference list lacks them, so our list is that much
  /// longer.
  std::uint32_t unplaced_claimants_ = 0;

  // `numbers_` and `rounds_` point to the first and the second half of one of these two buffers.
  // The vector is used only for lists that don't fit in the array.
  std::array<std::uint32_t, 2 * short_size> short_storage_{};
  std::vector<std::uint32_t> long_storage_;
  std::span<node_number> numbers_{short_storage_.data(), 1};
  std::uint32_t* rounds_ = short_storage_.data() + short_size;
};

}  // namespace lifering::ring_detail
