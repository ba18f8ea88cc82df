// The addresses that one join is still trying.
#pragma once

#include <algorithm>
#include <cstddef>
#include <lifering/cluster/endpoint.hpp>
#include <vector>

namespace lifering::swim {

/// An address moves from `queued` to `in_progress`. If its seed is busy or slow, it waits in
/// `backing_off`, and is then queued again.
struct join_targets {
  /// How many addresses a join tries concurrently. The number is high, so that dead addresses in a
  /// seed list do not delay the join.
  static constexpr std::size_t max_concurrent = 32;

  std::vector<endpoint> queued;       ///< Waiting for a free stream.
  std::vector<endpoint> in_progress;  ///< A stream to the address is open.
  std::vector<endpoint> backing_off;  ///< Waiting for the next retry.

  bool empty() const noexcept {
    return queued.empty() && in_progress.empty() && backing_off.empty();
  }
  bool contains(const endpoint& address) const noexcept {
    return std::ranges::count(queued, address) > 0 ||
           std::ranges::count(in_progress, address) > 0 ||
           std::ranges::count(backing_off, address) > 0;
  }
};

}  // namespace lifering::swim
