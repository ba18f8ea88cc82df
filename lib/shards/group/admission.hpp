// Decides when a newcomer enters a group that is running.
//
// Every member must report a view before it settles, and until then no shard is taken over. So a
// newcomer that dies at once, or that most members can't reach, holds everybody up until it has
// been removed. Two rules keep such a node from doing that again and again:
//   - A newcomer asks for admission only when it has connections to most of the members. Relays can
//     bridge the rest. It takes the group's view only when that lists it.
//   - Members admit newcomers only into a settled view.
//
// Invariant: between two settled views, the members grow by at most the newcomers that were waiting
// at the first. So the quorum sets never fill up with the sessions of a node in a crash loop.
#pragma once

#include <algorithm>
#include <iterator>
#include <set>
#include <utility>

#include "shards/group/roster.hpp"

namespace lifering::shards::detail {

class admission {
 public:
  admission(routes& paths, const roster& members) : routes_(paths), roster_(members) {}

  /// For a node without a group, which has been shown a group's view that doesn't list it.
  void consider(const view& theirs) {
    const auto is_in_reach = [&](const participant& each) { return routes_.reaches(each.id); };
    const bool reaches_most =
        2 * std::ranges::count_if(theirs.members, is_in_reach) > std::ssize(theirs.members);
    if (std::exchange(asks_, reaches_most) || !reaches_most) return;
    for (const participant& each : theirs.members)
      routes_.schedule_report(each.id);
  }
  bool asks() const { return asks_ && roster_.current().origin == 0; }

  /// For a node with a group: whether to merge the report of a node that has none.
  bool admits(session_id newcomer, const report& theirs) {
    if (theirs.asks_admission && !roster_.settled()) waiting_.insert(newcomer);
    return theirs.asks_admission && roster_.settled();
  }

  /// Asks those who were turned away to report again.
  void on_settled() {
    for (const session_id id : std::exchange(waiting_, {}))
      routes_.ask_for_report(id);
  }

  void advance() {
    std::erase_if(waiting_, [&](session_id id) { return !routes_.reaches(id); });
  }

 private:
  routes& routes_;
  const roster& roster_;
  bool asks_ = false;
  std::set<session_id> waiting_;
};

}  // namespace lifering::shards::detail
