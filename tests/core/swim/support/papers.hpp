// Settings that give the protocol the parameters of the SWIM and Lifeguard papers.
#pragma once

#include "fixture.hpp"

namespace lifering::swim::test {

/// As in the SWIM paper, updates travel only on probes.
inline config piggyback_only() {
  config result = paper_settings();
  result.timing.gossip_peers = 0;
  return result;
}

/// As piggyback_only(), and also without Lifeguard: no local health, and one fixed suspicion
/// timeout.
inline config only_swim() {
  config result = piggyback_only();
  result.max_local_health = 0;
  result.timing.suspicion_max_timeout_multiplier = 1;
  return result;
}

/// Runs to `time`. The suspect acks only through an indirect prober, so the tested member neither
/// hears from it nor accuses it, and the suspicion rests on the accusers that the test has named.
inline void run_suspicion_to(fixture& tested, std::size_t suspect, base::time_point time) {
  tested.acks_indirectly.insert(suspect);
  tested.run_to(time);
}

}  // namespace lifering::swim::test
