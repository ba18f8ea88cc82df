// Two groups that have served independently of each other are a *split brain*. When they meet, the
// nodes of one yield: they drop their entries and join the other as new sessions. There they erase
// the keys that they have changed since the split, so that no value comes back which they replaced.
//
// Invariant: while two such groups keep their leases and can talk, exactly one of them yields.
// Each rule compares the two by an order that both compute alike, and a group that fails to get a
// lease yields sooner or later.
#pragma once

#include <set>

#include "cache/group/failure_detector.hpp"

namespace lifering::cache_detail {

class split_brain {
 public:
  split_brain(const context& shared, const peer_map& peers, routes& paths,
              const group_view& members, const lease& ours, const failure_detector& failures)
      : shared_(shared),
        peers_(peers),
        routes_(paths),
        view_(members),
        lease_(ours),
        failures_(failures) {}

  /// Whether the sender belongs to a group that has served independently of ours.
  bool is_shown_by(session_id from, const report& theirs) const;
  /// Notes a node of the other group, which gets our report until one of the groups has yielded.
  void meet(session_id from);
  void forget(session_id id) { others_.erase(id); }
  bool is_other_side(session_id id) const { return others_.contains(id); }
  /// Our members that turn out to belong to the sender's separately founded group.
  session_list strays(session_id from, const view& theirs) const;
  /// `written` says whether our group has entries.
  bool yields_to(session_id from, const report& theirs, bool written) const;
  /// The last round of our view in which the other group still had our changes.
  std::uint32_t last_common_round(const view& theirs) const;
  void advance();

 private:
  bool yields_to_other_part(session_id from, const report& theirs) const;

  const context& shared_;
  const peer_map& peers_;
  routes& routes_;
  const group_view& view_;
  const lease& lease_;
  const failure_detector& failures_;
  std::set<session_id> others_;
  instant next_report_{};
};

}  // namespace lifering::cache_detail
