// Decides when changes of the member list are published.
#pragma once

#include <cstddef>

#include "base/time.hpp"
#include "internal/diagnostics.hpp"

namespace lifering::cluster_detail {

/// After a ring is built, further changes are coalesced for a while, so that they share the next
/// build. Otherwise hundreds of members that start on one machine would use all its CPUs for
/// building rings. Changes that are urgent, or that don't affect the ring, are not held back.
class coalescer {
 public:
  /// `length` is the coalescing period.
  explicit coalescer(base::duration length = default_coalescing_time) noexcept : length_(length) {}

  /// Starts a period.
  void start(base::time_point now) noexcept { end_ = now + length_; }

  /// Starts a period after a publication, unless that was urgent or built no ring.
  void on_published(std::size_t ring_changes, bool was_urgent, base::time_point now) noexcept {
    if (ring_changes > 0 && !was_urgent) start(now);
  }

  /// When the pending changes are to be published, which may be in the past.
  base::time_point due(std::size_t ring_changes, bool is_urgent) const noexcept {
    if (ring_changes == 0 || is_urgent) return base::time_point::min();
    return end_;
  }

 private:
  base::duration length_;
  base::time_point end_{};
};

}  // namespace lifering::cluster_detail
