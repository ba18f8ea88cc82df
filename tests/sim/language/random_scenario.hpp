// Scenarios drawn from a seed, for sweeps.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "sim/language/scenario.hpp"

namespace lifering::sim {

/// Makes a scenario with a `random` line concrete: a size, settings, a network and a sequence of
/// faults and commands. Each fault is drawn whether or not it is masked, so that a masked one
/// leaves all the others as they were. At the end everything is healed, and the run continues until
/// the cluster has settled. One without a `random` line is returned as it is.
scenario drawn_from(const scenario& given, std::uint64_t seed);

/// The first name that isn't a maskable fault; empty if there is none.
std::string unknown_fault(const std::vector<std::string>& names);

}  // namespace lifering::sim
