// `start().serve()` as an expression.
#pragma once

#include <lifering/cluster.hpp>

namespace lifering_test {

/// Starts a member that takes keys as soon as it may.
inline lifering::cluster& start_serving(lifering::cluster& member) {
  member.start().serve();
  return member;
}

}  // namespace lifering_test
