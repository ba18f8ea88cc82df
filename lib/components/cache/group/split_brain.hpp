// Two cache groups that have served independently of each other are a *split brain*. When they
// meet, the nodes of one group yield: they drop their entries and join the other group with new
// ids. There they erase the keys that they have changed since the split, so that no value returns
// which they had replaced.
//
// Invariant: while two such groups keep their leases and can talk, exactly one of them yields.
// Each rule compares the two by an order that both compute alike, and a group that fails to get a
// lease yields sooner or later.
#pragma once

#include <set>

#include "cache/group/failure_detector.hpp"

namespace lifering::cache_detail {

/// Detects another cache group that has served independently, and decides which must dissolve.
class split_brain {
 public:
  split_brain(const machine_context& context, const peer_map& peers, route_table& routes,
              const group_view& membership, const lease& own_lease,
              const failure_detector& failures)
      : context_(context),
        peers_(peers),
        routes_(routes),
        view_(membership),
        lease_(own_lease),
        failures_(failures) {}

  /// Whether the report reveals a split brain: its sender belongs to a group that has served
  /// independently of ours.
  bool is_revealed_by(node_id from, const report& peer_report) const;
  /// Notes a node of the other group. We keep sending it our view until one group has dissolved.
  void meet(node_id from);
  /// Stops treating the node as a member of the other group.
  void forget(node_id id) { other_side_.erase(id); }
  /// Whether the node is known to belong to the other group of a split brain.
  bool is_other_side(node_id id) const { return other_side_.contains(id); }
  /// Returns the members of our view that turn out to belong to the sender's separately
  /// bootstrapped group.
  node_list foreign_members(node_id from, const view& peer_view) const;
  /// Whether our group must dissolve and join the sender's. `has_entries` says whether our group
  /// has entries.
  bool yields_to(node_id from, const report& peer_report, bool has_entries) const;
  /// The last round (version) of our view before the split. The other group may lack the writes
  /// that we made in later rounds.
  std::uint32_t last_common_round(const view& peer_view) const;
  /// Sends our view to the nodes of the other group again, at intervals.
  void advance();

 private:
  /// Like yields_to(), for two sides of one group that a partition has separated.
  bool yields_to_other_side(node_id from, const report& peer_report) const;

  const machine_context& context_;
  const peer_map& peers_;
  route_table& routes_;
  const group_view& view_;
  const lease& lease_;
  const failure_detector& failures_;
  std::set<node_id> other_side_;  ///< The nodes that we know to be in the other group.
  instant next_report_{};         ///< When our view is next sent to the nodes of the other group.
};

}  // namespace lifering::cache_detail
