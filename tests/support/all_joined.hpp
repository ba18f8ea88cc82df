// A member with seeds appears in its peers' member lists shortly before it begins to serve.
#pragma once

#include <algorithm>
#include <cstddef>
#include <lifering/cluster.hpp>

namespace lifering_test {

/// Whether `observer` lists exactly `count` members, none of which is still joining.
inline bool have_all_joined(const lifering::cluster& observer, std::size_t count) {
  const auto members = observer.members();
  return members.size() == count && std::ranges::count(members, lifering::member_phase::joining,
                                                       &lifering::member::phase) == 0;
}

}  // namespace lifering_test
