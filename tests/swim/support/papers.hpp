// The shipping machine with the parameters of the SWIM and Lifeguard papers.
#pragma once

#include "fixture.hpp"

namespace lifering::swim::test {

/// As in the SWIM paper, updates travel only on probes.
inline config piggyback_only() {
  config made = papers();
  made.timing.gossip_peers = 0;
  return made;
}

/// Without Lifeguard besides: no local health, and one fixed suspicion timeout.
inline config only_swim() {
  config made = piggyback_only();
  made.local_health_max = 0;
  made.timing.suspicion_stretch = 1;
  return made;
}

/// Runs to `time`. The suspect answers only through a helper, so the machine neither hears it nor
/// accuses it, and the suspicion rests on the accusers that the test has named.
inline void run_suspicion_to(fixture& s, std::size_t suspect, base::time_point time) {
  s.answers_through_helper.insert(suspect);
  s.run_to(time);
}

}  // namespace lifering::swim::test
