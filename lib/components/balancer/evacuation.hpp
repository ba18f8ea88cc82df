// The last resort of a member that is overloaded by one very busy segment, which it can neither
// share nor move. It claims its large segments, and tells the ring to give it no others. Moving the
// small ones singly would not work, because each needs an entry in a peer's record, and those
// entries are limited.
//
// An evacuation raises the load of all peers, and could start a chain of evacuations. So only the
// busiest member may evacuate, and only one member at a time.
#pragma once

#include <lifering/ring.hpp>
#include <optional>
#include <string>

#include "balancer/cluster_load.hpp"
#include "balancer/own_segments.hpp"

namespace lifering::balancer_detail {

class evacuation {
 public:
  evacuation(std::string name, const cluster_load& cluster, own_segments& own);

  bool is_active() const { return evacuated_load_.has_value(); }
  /// Call this once per round. It begins or ends the evacuation. `may_begin` says that evacuating
  /// is allowed, and that the milder measures have failed.
  void update(const ring_table& ring, bool may_begin);
  void cancel() { evacuated_load_.reset(); }
  /// Halves the time for which a segment must overload us before we evacuate.
  void shorten_wait();

 private:
  std::string name_;  ///< This member's name.
  const cluster_load& cluster_;
  own_segments& own_;
  /// Set during an evacuation to the load that we have given up, as a fraction of our fair load.
  std::optional<double> evacuated_load_;
  unsigned wait_rounds_;  ///< For how many rounds one segment must overload us before we evacuate.
  /// Consecutive rounds in which we had room to take our small segments back.
  unsigned rounds_with_room_ = 0;
};

}  // namespace lifering::balancer_detail
