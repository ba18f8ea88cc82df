// Settings that give the protocol the parameters of the SWIM and Lifeguard papers.
#pragma once

#include "fixture.hpp"

namespace lifering::swim::test {

/// As in the SWIM paper, updates travel only on probes.
inline config piggyback_only() {
  config made = paper_settings();
  made.timing.gossip_peers = 0;
  return made;
}

/// As piggyback_only(), and also without Lifeguard: no local health, and one fixed suspicion
/// timeout.
inline config only_swim() {
  config made = piggyback_only();
  made.max_local_health = 0;
  made.timing.suspicion_max_timeout_multiplier = 1;
  return made;
}

/// Runs to `time`. The suspect answers only through an indirect prober, so the tested member
/// neither hears it nor accuses it, and the suspicion rests on the accusers that the test has
/// named.
inline void run_suspicion_to(fixture& tested, std::size_t suspect, base::time_point time) {
  tested.answers_indirectly.insert(suspect);
  tested.run_to(time);
}

}  // namespace lifering::swim::test
