// The view: which sessions take part, and which have been removed.
//
// A session joins the view once and is removed once, so views merge as a two-phase set. A removed
// session is *fenced* when it can no longer serve. A view is *settled* when each of its members has
// reported it and every removed session is fenced. This is the flush of virtual synchrony (Birman
// and Joseph 1987).
//
// Invariant: a fenced session has no lease. A session is fenced one of its own leases after all
// members have reported a view without it, since none of them votes for it from then on, and only
// if they are a majority, since it then can't find one of its own.
//
// Invariant: any two majorities have a session in common. They are counted by dynamic voting (Yeger
// Lotem, Keidar and Dolev 1997): in our last settled view, and in each later view, because any of
// those may have settled at another node. The voters of these views are the *quorum sets*.
//
// A report names the view by its digest, and leaves out what hasn't changed since the last round in
// which its receiver reported the same view, the *common round*. This is delta-state replication
// (Almeida, Shoker and Baquero 2018). A node never forgets a member but by removing it, so lost or
// late reports only make the next one longer.
//
// Invariant: merging such a partial report gives the same members, and the same removed sessions
// that are not fenced, as merging the whole. The digest doesn't cover tombstones, since nodes
// forget old ones at different times. So those that are not fenced count as changed in every round,
// and a fenced one does again when a report shows that its sender lacks it.
#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "cache/group/routes.hpp"

namespace lifering::cache_detail {

class group_view {
 public:
  group_view(context& shared, participant self, peer_map& peers, routes& paths)
      : shared_(shared),
        self_(self.id),
        view_{.members = {std::move(self)}},
        peers_(peers),
        routes_(paths) {}

  // After any of these has changed the view, call next_round().
  // Those that return a bool say whether they have.

  /// Adds a session, or takes a newer version of a member.
  bool admit(const participant& newcomer);
  /// Removes a session, or learns more about one that has been removed. A member's own record says
  /// how long its lease is.
  bool remove(tombstone gone);
  /// Takes over the origin, the members and the removals of a node of our group.
  bool merge(const report& theirs);
  /// Removes the sessions that the view lists at our own address. We hold the port, so they have
  /// ended. Returns whether there was one that we didn't know of.
  bool remove_predecessors(const view& theirs);
  /// Makes the present members a new group.
  void found();
  /// Starts a branch of the group, after the missing majority has been removed as fenced.
  void branch_off();
  void next_round(std::uint32_t round_min);

  /// A report with the view and the tombstones. It is partial unless the round is 0.
  report changes_since(std::uint32_t common_round) const;
  /// Notes which view a member has. Call it after merge() and next_round().
  void on_reported(session_id from, const report& theirs);
  /// Notes that nobody can have fenced us before then.
  void note_lease(instant until);
  void fence();
  /// True if the view has settled just now.
  bool settle();
  /// Whether we have learned more about a removed session since the last call.
  bool take_news() { return std::exchange(has_news_, false); }

  session_id self() const { return self_; }
  const participant& own_record() const { return *view_.find(self_); }
  const view& current() const { return view_; }
  /// The member that has been in the group longest.
  session_id oldest() const { return oldest_; }
  /// It is 0 only without a group, since a report without an age has 0 too.
  duration group_age() const {
    return view_.origin != 0 ? std::max(shared_.now - founded_at_, duration{1}) : duration{};
  }
  const std::map<session_id, tombstone>& tombstones() const { return tombstones_; }
  bool contains(session_id id) const { return id == self_ || peers_.contains(id); }
  bool was_removed(session_id id) const { return tombstones_.contains(id); }
  bool is_fenced(session_id id) const;
  bool all_fenced() const { return unfenced_ == 0; }
  /// Whether a removed session may still run, and have a lease.
  bool removed_may_serve() const;
  /// Every member has reported the view.
  bool agreed() const { return agreeing_ == peers_.size(); }
  bool settled() const { return settled_round_ == view_.round && view_.origin != 0; }
  /// Whether we have founded a group, or have been in a settled view. Until then we get no lease.
  bool has_quorum_sets() const { return !quorum_sets_.empty(); }
  std::optional<instant> fence_at() const { return fence_at_; }

  /// Whether we and the peers for which `supports` holds are a majority in each quorum set.
  template <class Supports>
  bool has_majority(Supports supports) const;

 private:
  struct change {
    std::uint32_t round;  ///< The first that has it, or a lower bound of that.
    session_id id;        ///< Of a member or a tombstone.
  };

  void note_change(session_id id);
  session_list voters() const;  ///< The oldest first.

  context& shared_;
  const session_id self_;
  view view_;
  std::uint64_t digest_ = 0;
  session_id oldest_ = self_;
  instant founded_at_{};
  std::vector<change> changes_;  ///< The latest of each session, in order.
  peer_map& peers_;              ///< The other members of `view_`.
  routes& routes_;
  std::map<session_id, tombstone> tombstones_;
  std::size_t unfenced_ = 0;
  bool has_news_ = false;
  std::set<session_list> quorum_sets_;
  std::optional<std::uint32_t> settled_round_;
  std::size_t agreeing_ = 0;         ///< The number of peers that agree.
  std::optional<instant> fence_at_;  ///< Set once a majority has agreed on all removals.
  instant unchallenged_until_{};
  std::set<session_id> ended_during_lease_;
};

// Fenced sessions have no vote. Exactly half is a majority if it includes the oldest voter.
//
// A session that has ended counts against us, since it may have voted for another side first. There
// is one exception: if it ended while we had a lease, and all others support us, then no other side
// can exist.
template <class Supports>
bool group_view::has_majority(Supports supports) const {
  const auto wins = [&](const session_list& voters) {
    int lead = 0;
    bool unopposed = true;
    std::optional<bool> casting_vote;
    for (const session_id id : voters) {
      if (is_fenced(id)) continue;
      const peer* other = find_or_null(peers_, id);
      const bool vote = id == self_ || (other != nullptr && supports(*other));
      unopposed = unopposed && (vote || ended_during_lease_.contains(id));
      lead += vote ? 1 : -1;
      if (!casting_vote) casting_vote = vote;
    }
    return unopposed || lead > 0 || (lead == 0 && casting_vote.value_or(false));
  };
  return has_quorum_sets() && std::ranges::all_of(quorum_sets_, wins);
}

}  // namespace lifering::cache_detail
