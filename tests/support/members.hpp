// Starting members, and checking that they serve.
#pragma once

#include <algorithm>
#include <cstddef>
#include <lifering/cluster.hpp>

namespace lifering_test {

/// Starts a member that takes keys as soon as it may.
inline lifering::cluster& start_serving(lifering::cluster& member) {
  member.start().serve();
  return member;
}

/// Whether `observer` lists exactly `count` members, none of which is still joining. A member with
/// seeds appears in its peers' member lists shortly before it begins to serve.
inline bool have_all_joined(const lifering::cluster& observer, std::size_t count) {
  const auto members = observer.members();
  return members.size() == count && std::ranges::count(members, lifering::member_phase::joining,
                                                       &lifering::member::phase) == 0;
}

}  // namespace lifering_test
