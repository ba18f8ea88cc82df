// Scenarios drawn from a seed, for sweeps.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "sim/language/scenario.hpp"

namespace lifering::sim {

/// Makes a scenario with a `random` line concrete: a size, a network and faults, each drawn whether
/// or not it is masked, so that a masked fault leaves all the others as they were. After the faults
/// everything is healed, a member that is down starts again, and the cluster has agreement_bound()
/// to come together. One without a `random` line is returned as it is.
scenario drawn_from(const scenario& given, std::uint64_t seed);

/// The first name that isn't a maskable fault; empty if there is none.
std::string unknown_fault(const std::vector<std::string>& names);

/// The longest time after the last fault that a cluster of this size may take to agree: two
/// suspicions of the longest kind, a periodic exchange of views, one stream's deadline and some
/// rounds of gossip.
base::duration agreement_bound(const swim::config& machine, member_id member_count);

}  // namespace lifering::sim
