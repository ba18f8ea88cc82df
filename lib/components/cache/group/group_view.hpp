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
// A *report* is the message by which a node sends its view. A partial report has the view's digest,
// and only what has changed since the last round (version of the view) on which sender and receiver
// agreed, the *common round*. This is delta-state replication (Almeida, Shoker and Baquero 2018). A
// member leaves a view only through a tombstone, so a lost or late report merely makes the next one
// longer.
//
// Invariant: merging such a partial report gives the same members, and the same unfenced
// tombstones, as merging the complete one. The digest doesn't cover tombstones, since nodes forget
// old ones at different times. So an unfenced tombstone counts as changed in every round, and a
// fenced one counts as changed again when a report shows that its sender lacks it.
#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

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
  /// Removes a node from the view and keeps `removed` as its tombstone. If the node already has a
  /// tombstone, only advances that tombstone's state. For a current member, `removed.lease_ms` is
  /// ignored and taken from the member's record.
  bool remove(tombstone removed);
  /// Adopts the group id, the members and the tombstones from a report of our group.
  bool merge(const report& peer_report);
  /// Removes the other nodes that the peer's view lists at our own address. We hold that port, so
  /// their processes have ended. Returns whether one of these removals is new to us.
  bool remove_predecessors(const view& peer_view);
  /// Makes the nodes in our view a new group.
  void bootstrap();
  /// Marks the view as that of a minority which keeps serving without the majority (a *branch*).
  /// The caller must already have removed the unreachable nodes as `fenced`.
  void branch_off();
  /// Raises the view's version number, the *round*, to at least `min_round`. All peers must then
  /// confirm the view again.
  void next_round(std::uint32_t min_round);

  /// Returns the message that describes our view to a peer. It has only the members and tombstones
  /// that changed after `common_round`, or all of them if that is 0.
  report changes_since(std::uint32_t common_round) const;
  /// Notes which view a member has. Call it after merge() and next_round().
  void on_reported(node_id from, const report& peer_report);
  /// Notes until when our lease lasts. has_majority() needs to know whether a peer's process ended
  /// while we held a lease.
  void note_lease(instant until);
  /// Marks the removed nodes as fenced (unable to serve), once their leases must have ended.
  void fence();
  /// Marks the view as settled if all members have confirmed it and no removed node can still
  /// serve. Returns true only in the call that does so.
  bool settle();
  /// Whether we have learned since the last call that a removed node's process or lease has ended.
  bool take_tombstone_change() { return std::exchange(has_tombstone_change_, false); }

  node_id self() const { return self_; }
  const node_record& own_record() const { return *view_.find(self_); }
  /// The group's member list, as this node sees it now.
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
  /// Whether the node was removed, and is known to be unable to serve.
  bool is_fenced(node_id id) const;
  /// Whether all removed nodes are known to be unable to serve.
  bool all_fenced() const { return unfenced_count_ == 0; }
  /// Whether a removed node may still run and have a lease.
  bool removed_may_serve() const;
  /// Whether every member has reported the current view.
  bool agreed() const { return agreeing_ == peers_.size(); }
  /// Whether all members have confirmed the current view, and no removed node can still serve.
  bool settled() const { return settled_round_ == view_.round && view_.group_id != 0; }
  /// Whether we know which nodes vote on our lease. That is so once we have bootstrapped a group,
  /// or have been in a view that all members confirmed. Until then we can't get a lease.
  bool has_quorum_sets() const { return !quorum_sets_.empty(); }
  /// When the leases of all removed nodes will have ended, if that is known yet.
  std::optional<instant> fence_at() const { return fence_at_; }

  /// Whether we and the peers for which `supports` holds are a majority of the voters, both in the
  /// last view that all members confirmed and in every later view.
  template <class Supports>
  bool has_majority(Supports supports) const;

 private:
  /// Records when a node's record or tombstone last changed, so that a report can leave out what
  /// its receiver already has.
  struct change {
    /// The change is sent to each peer that has only confirmed a round (version) of the view below
    /// this one.
    std::uint32_t round;
    node_id id;  ///< The node whose record or tombstone has changed.
  };

  /// Records that the node's record or tombstone has changed, so that our next reports include it.
  void note_change(node_id id);
  node_list voters() const;  ///< The voting members, the oldest first.

  machine_context& context_;
  const node_id self_;
  view view_;
  /// The hash of `view_`, by which peers compare their views with ours.
  std::uint64_t digest_ = 0;
  node_id oldest_ = self_;       ///< The member that has been in the group longest.
  instant bootstrapped_at_{};    ///< When the group was bootstrapped, on our clock.
  std::vector<change> changes_;  ///< The latest change of each node, ordered by round.
  peer_map& peers_;              ///< The other members of `view_`.
  route_table& routes_;
  std::map<node_id, tombstone> tombstones_;  ///< The nodes that were removed from the group.
  /// How many removed nodes are not yet known to be unable to serve.
  std::size_t unfenced_count_ = 0;
  /// Since the last take_tombstone_change(), we have learned that a removed node's process or lease
  /// has ended.
  bool has_tombstone_change_ = false;
  /// The voters of the last settled view and of each later one. A lease needs a majority of each.
  std::set<node_list> quorum_sets_;
  /// The last round (version) of the view that all members confirmed.
  std::optional<std::uint32_t> settled_round_;
  std::size_t agreeing_ = 0;  ///< How many peers have reported the current view.
  /// When the removed nodes' leases will have ended. It is set once a majority has removed them.
  std::optional<instant> fence_at_;
  /// The latest time until which we have held, or will hold, a lease.
  instant own_lease_until_{};
  /// The removed nodes whose processes ended while we held a lease. Unlike other dead nodes, they
  /// can't have voted for the other side of a partition; see has_majority().
  std::set<node_id> ended_during_lease_;
};

// Removed nodes that can no longer serve (fenced nodes) have no vote. Exactly half of the voters is
// a majority if it includes the oldest.
//
// A node whose process has ended counts as a vote against us, since it may first have voted for the
// other side of a partition. There is one exception: if it ended while we had a lease, and all
// other voters support us, then no other side can exist.
template <class Supports>
bool group_view::has_majority(Supports supports) const {
  const auto wins = [&](const node_list& voters) {
    int vote_margin = 0;              // The votes for us, minus the votes against us.
    bool unopposed = true;            // Every voter supports us, or has ended while we had a lease.
    std::optional<bool> tie_breaker;  // The vote of the oldest voter.
    for (const node_id id : voters) {
      if (is_fenced(id)) continue;
      const peer_state* peer = find_or_null(peers_, id);
      const bool vote = id == self_ || (peer != nullptr && supports(*peer));
      unopposed = unopposed && (vote || ended_during_lease_.contains(id));
      vote_margin += vote ? 1 : -1;
      if (!tie_breaker) tie_breaker = vote;
    }
    return unopposed || vote_margin > 0 || (vote_margin == 0 && tie_breaker.value_or(false));
  };
  return has_quorum_sets() && std::ranges::all_of(quorum_sets_, wins);
}

}  // namespace lifering::cache_detail
