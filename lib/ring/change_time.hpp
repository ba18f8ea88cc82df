// Estimates how long a change of a ring will take. A cluster uses this to decide whether to build
// the new ring on its event loop or on a separate thread.
#pragma once

#include <chrono>
#include <cstddef>
#include <lifering/ring/placement.hpp>

namespace lifering::ring_detail {

/// The time for a change in which `changes` nodes join, leave or change their weight, and after
/// which the ring has `nodes` nodes. `points` is the size of the ring before the change. The
/// estimate is for a processor of about 3 GHz, and may be off by a small factor in either
/// direction.
std::chrono::nanoseconds estimated_change(const placement_options& placement, std::size_t points,
                                          std::size_t nodes, std::size_t changes) noexcept;

}  // namespace lifering::ring_detail
