// The view of a cache group: which nodes are its members, and which have been removed.
//
// A node joins the view once and is removed once, so views merge as a two-phase set. A removed node
// is *fenced* when it can no longer serve. A view is *settled* when each of its members has
// reported it and every removed node is fenced. This is the flush of virtual synchrony (Birman and
// Joseph 1987).
//
// Invariant: a fenced node has no lease. A node is fenced one of its lease periods after all
// members have reported a view without it, and only if those members are a majority. None of them
// votes for its lease any more, so it can't find a majority of its own.
//
// Invariant: any two majorities have a node in common. Majorities are counted by dynamic voting
// (Yeger Lotem, Keidar and Dolev 1997): in our last settled view, and in each later view, because
// any of those may have settled at another node. The voters of these views are the *quorum sets*.
//
// A report names the view by its digest, and leaves out what hasn't changed since the last round in
// which its receiver reported the same view, the *common round*. This is delta-state replication
// (Almeida, Shoker and Baquero 2018). A node never forgets a member but by removing it, so lost or
// late reports only make the next one longer.
//
// Invariant: merging such a partial report gives the same members, and the same unfenced
// tombstones, as merging the complete one. The digest doesn't cover tombstones, since nodes forget
// old ones at different times. So an unfenced tombstone counts as changed in every round, and a
// fenced one counts as changed again when a report shows that its sender lacks it.
#pragma once

#include <map>

#include "cache/group/route_table.hpp"

namespace lifering::cache_detail {

class group_view {
 public:
  group_view(machine_context& context, node_record self, peer_map& peers, route_table& routes)
      : context_(context),
        self_(self.id),
        view_{.members = {std::move(self)}},
        peers_(peers),
        routes_(routes) {}

  // After any of these functions has changed the view, call next_round(). Those that return a bool
  // return whether they have changed it.

  /// Adds a node, or takes a newer version of a member's record.
  bool admit(const node_record& newcomer);
  /// Removes a node, or advances the state of its tombstone. For a member, the lease is taken from
  /// its own record instead of from `removed`.
  bool remove(tombstone removed);
  /// Adopts the group id, the members and the tombstones from a report of our group.
  bool merge(const report& peer_report);
  /// Removes the other nodes that the peer's view lists at our own address. We hold that port, so
  /// their processes have ended. Returns whether one of these removals is new to us.
  bool remove_predecessors(const view& peer_view);
  /// Makes the nodes in our view a new group.
  void bootstrap();
  /// Starts a branch of the group, in which a minority serves. The missing majority must have been
  /// removed as fenced.
  void branch_off();
  void next_round(std::uint32_t round_min);

  /// Returns a report with the view and the tombstones. It is partial unless `common_round` is 0.
  report changes_since(std::uint32_t common_round) const;
  /// Notes which view a member has. Call it after merge() and next_round().
  void on_reported(node_id from, const report& peer_report);
  /// Notes the end of our lease, before which no other node can have fenced us.
  void note_lease(instant until);
  /// Fences the removed nodes once their leases must have ended.
  void fence();
  /// Settles the view if that is possible, and returns whether it has settled in this call.
  bool settle();
  /// Whether the state of a tombstone has advanced since the last call.
  bool take_tombstone_change() { return std::exchange(has_tombstone_change_, false); }

  node_id self() const { return self_; }
  const node_record& own_record() const { return *view_.find(self_); }
  const view& current() const { return view_; }
  /// The member that has been in the group longest.
  node_id oldest() const { return oldest_; }
  /// The time since the group's bootstrap. It is 0 only if we have no group, because 0 in a report
  /// means that the age is unknown.
  duration group_age() const {
    return view_.group_id != 0 ? std::max(context_.now - bootstrapped_at_, duration{1})
                               : duration{};
  }
  const std::map<node_id, tombstone>& tombstones() const { return tombstones_; }
  bool contains(node_id id) const { return id == self_ || peers_.contains(id); }
  bool was_removed(node_id id) const { return tombstones_.contains(id); }
  bool is_fenced(node_id id) const;
  bool all_fenced() const { return unfenced_ == 0; }
  /// Whether a removed node may still run and have a lease.
  bool removed_may_serve() const;
  /// Whether every member has reported the current view.
  bool agreed() const { return agreeing_ == peers_.size(); }
  bool settled() const { return settled_round_ == view_.round && view_.group_id != 0; }
  /// Whether we have bootstrapped a group or have been in a settled view. Until then we get no
  /// lease.
  bool has_quorum_sets() const { return !quorum_sets_.empty(); }
  std::optional<instant> fence_at() const { return fence_at_; }

  /// Whether we and the peers for which `supports` holds are a majority in each quorum set.
  template <class Supports>
  bool has_majority(Supports supports) const;

 private:
  struct change {
    /// The first round that has the change, or a lower bound of that round.
    std::uint32_t round;
    node_id id;  ///< The node whose record or tombstone has changed.
  };

  void note_change(node_id id);
  node_list voters() const;  ///< The voting members, the oldest first.

  machine_context& context_;
  const node_id self_;
  view view_;
  std::uint64_t digest_ = 0;
  node_id oldest_ = self_;
  instant bootstrapped_at_{};
  std::vector<change> changes_;  ///< The latest change of each node, ordered by round.
  peer_map& peers_;              ///< The other members of `view_`.
  route_table& routes_;
  std::map<node_id, tombstone> tombstones_;
  std::size_t unfenced_ = 0;
  bool has_tombstone_change_ = false;
  std::set<node_list> quorum_sets_;
  std::optional<std::uint32_t> settled_round_;
  std::size_t agreeing_ = 0;         ///< How many peers have reported the current view.
  std::optional<instant> fence_at_;  ///< Set once a majority has agreed on all removals.
  instant unfenceable_until_{};
  std::set<node_id> ended_during_lease_;
};

// Fenced nodes have no vote. Exactly half of the voters is a majority if it includes the oldest.
//
// A node whose process has ended counts against us, since it may have voted for another side first.
// There is one exception: if it ended while we had a lease, and all other voters support us, then
// no other side can exist.
template <class Supports>
bool group_view::has_majority(Supports supports) const {
  const auto wins = [&](const node_list& voters) {
    int lead = 0;
    bool unopposed = true;
    std::optional<bool> tie_breaker;
    for (const node_id id : voters) {
      if (is_fenced(id)) continue;
      const peer_state* peer = find_or_null(peers_, id);
      const bool vote = id == self_ || (peer != nullptr && supports(*peer));
      unopposed = unopposed && (vote || ended_during_lease_.contains(id));
      lead += vote ? 1 : -1;
      if (!tie_breaker) tie_breaker = vote;
    }
    return unopposed || lead > 0 || (lead == 0 && tie_breaker.value_or(false));
  };
  return has_quorum_sets() && std::ranges::all_of(quorum_sets_, wins);
}

}  // namespace lifering::cache_detail
