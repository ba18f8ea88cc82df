// Decides when a newcomer enters a group that is running.
//
// Every member must report a view before it settles, and until then no shard is taken over. So a
// newcomer that dies at once, or that most members can't reach, holds everybody up until it has
// been removed. Three rules keep such a node from doing that again and again:
//   - A newcomer asks for admission only when it has connections to most of the members. Relays can
//     bridge the rest. It takes the group's view only when that lists it.
//   - Members admit newcomers only into a settled view.
//   - A member that has lately seen a name go twice without leaving admits that name only once it
//     has stayed up for reconnect_time(). A member that has joined since may admit it sooner.
//
// Invariant: between two settled views, the members grow by at most the newcomers that were waiting
// at the first. So the quorum sets never fill up with the sessions of a node in a crash loop.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "cache/group/group_view.hpp"

namespace lifering::cache_detail {

class admission {
 public:
  admission(const context& shared, routes& paths, const group_view& members)
      : shared_(shared), routes_(paths), view_(members) {}

  /// For a node without a group, which has been shown a group's view that doesn't list it.
  void consider(const view& theirs);
  bool asks() const { return asks_ && view_.current().origin == 0; }

  /// For a node with a group: whether to merge the report of a node that has none.
  bool admits(session_id newcomer, const report& theirs);

  /// Notes crashes, and asks those who were turned away to report again when their time has come.
  /// Call it again when the view has settled.
  void advance();

 private:
  struct applicant {
    instant admitted_from;
    bool is_to_be_asked = false;
  };

  void note_crashes();

  const context& shared_;
  routes& routes_;
  const group_view& view_;
  bool asks_ = false;
  std::map<session_id, applicant> applicants_;
  std::uint32_t seen_round_ = 0;
  std::map<session_id, std::string> staying_;  ///< The members of that round that were not leaving.
  std::multimap<std::string, instant> crashes_;  ///< The recent ones, by the member's name.
};

}  // namespace lifering::cache_detail
