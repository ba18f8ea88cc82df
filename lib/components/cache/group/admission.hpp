// Decides when a new node is admitted to a running cache group.
//
// After each change of the group's member list (its view), every member must confirm the new view,
// which is then *settled*. Until then no shard gets a new owner. So a new node that dies
// immediately, or that most members can't reach, holds up the group until it has been removed.
// Three rules keep such a node from doing that repeatedly:
//   - A new node requests admission only when it has connections to most members; relays can bridge
//     the rest. It adopts the group's view only when that view lists it.
//   - Members admit new nodes only while their view is settled.
//   - If a member has recently seen two nodes of the same name crash, it admits the next node of
//     that name only after that node has stayed up for reconnect_time(). A member that has joined
//     since the crashes doesn't know of them, and may admit the node sooner.
//
// Invariant: between two settled views, the group grows by at most the new nodes that were waiting
// at the first. So the dead ids of a node in a crash loop can't pile up among the voters and cost
// the group its majority.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "cache/group/group_view.hpp"

namespace lifering::cache_detail {

/// Decides when a new node may join a running cache group.
class admission {
 public:
  admission(const machine_context& context, route_table& routes, const group_view& membership)
      : context_(context), routes_(routes), view_(membership) {}

  /// Decides whether we request admission. It is called while we have no group, with the view of a
  /// group that doesn't list us.
  void on_foreign_view(const view& peer_view);
  bool requests_admission() const { return requests_admission_ && view_.current().group_id == 0; }

  /// Handles a report from a new node that is outside our group. Returns true if the node may join
  /// now. If its request is too early, remembers the node, so that advance() invites it to apply
  /// again.
  bool consider_join(node_id newcomer, const report& peer_report);

  /// Records which members have crashed. Once a new node that we have deferred may be admitted,
  /// invites it to apply again. Call it again after all members have agreed on the view.
  void advance();

 private:
  /// A new node that has requested admission.
  struct applicant {
    instant admitted_from;  ///< The earliest time at which the node may be admitted.
    /// We have deferred the node's admission, and will later invite it to apply again.
    bool was_deferred = false;
  };

  /// Adds to `crashes_` the members that have disappeared from the view without leaving.
  void note_crashes();

  const machine_context& context_;
  route_table& routes_;
  const group_view& view_;
  /// We have connections to most members of a running group, so our reports request admission.
  bool requests_admission_ = false;
  std::map<node_id, applicant> applicants_;  ///< The new nodes that have requested admission.
  /// The round (version) of the view that note_crashes() examined last.
  std::uint32_t seen_round_ = 0;
  /// The names of the members that were not leaving in that view. If one of them disappears from
  /// the view, it has crashed.
  std::map<node_id, std::string> non_leaving_members_;
  /// The times of recent crashes, by the member's name.
  std::multimap<std::string, instant> crashes_;
};

}  // namespace lifering::cache_detail
