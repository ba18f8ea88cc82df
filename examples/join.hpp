// Joining, for a service that may start before its seeds.
#pragma once

#include <iostream>
#include <lifering/cluster.hpp>
#include <string>
#include <system_error>
#include <vector>

/// Throws if a seed is malformed. If no seed answers, that is printed, and the library keeps trying
/// while the member serves alone.
inline void join_or_try_on(lifering::cluster& cluster, const std::vector<std::string>& seeds) {
  if (const auto joined = cluster.join(seeds); !joined)
    std::cerr << joined.error.message() << "; retrying\n";
}
