// Decides when changes of the member list are published.
#pragma once

#include <algorithm>
#include <cstddef>
#include <lifering/detail/extension.hpp>

#include "base/time.hpp"

namespace lifering::cluster_detail {

/// After a ring is built, further changes are coalesced for a while, so that they share the next
/// build. Otherwise hundreds of members that start on one machine would use all its CPUs for
/// building rings. Changes that are urgent, or that don't affect the ring, are not held back.
class coalescer {
 public:
  /// `length` is the shortest coalescing period.
  explicit coalescer(base::duration length = extension::ring_coalescing_time()) noexcept
      : length_(length) {}

  /// Starts a period. While changes keep coming, it is extended to ten times the duration of the
  /// last build, so that building takes about a tenth of the time. It is never extended beyond
  /// `max_length`.
  void start(base::time_point now, base::duration last_build = {}) noexcept {
    earliest_ = now + length_;
    latest_ = std::max(latest_, now + std::max(length_, std::min(10 * last_build, max_length)));
  }

  void on_ring_change(base::time_point now) noexcept { last_change_ = now; }

  /// Starts a period after a publication, unless that was urgent or built no ring.
  void on_published(std::size_t ring_changes, bool was_urgent, base::time_point now,
                    base::duration build) noexcept {
    if (ring_changes > 0 && !was_urgent) start(now, build);
  }

  /// When the pending changes are to be published, which may be in the past.
  base::time_point due(std::size_t ring_changes, bool is_urgent) const noexcept {
    if (ring_changes == 0 || is_urgent) return base::time_point::min();
    // An extended period ends early once the changes have paused, for 100 ms by default.
    return std::clamp(last_change_ + 5 * length_, earliest_, latest_);
  }

 private:
  static constexpr base::duration max_length = std::chrono::seconds(3);

  base::duration length_;
  base::time_point last_change_{};
  // The bounds of due() in the current period.
  base::time_point earliest_{};
  base::time_point latest_{};
};

}  // namespace lifering::cluster_detail
