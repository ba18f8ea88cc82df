// Flap damping. A member that keeps failing and returning would move its keys back and forth each
// time. So a member that is declared failed twice within five times `flap_damping_time` returns as
// an ordinary, drained member. It takes keys again after `flap_damping_time` without a failure.
//
// Each member damps only itself, and its peers see nothing but the phase in its record.
//
// Evidence: the scenario flip-flop.
#pragma once

#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// Decides whether this member is drained because it has failed repeatedly.
class flap_damping {
 public:
  explicit flap_damping(shared_state& shared) noexcept : shared_(shared) {}

  bool is_active() const noexcept { return is_active_; }
  /// The earliest end of the damping. Valid while is_active().
  base::time_point end() const noexcept { return end_; }

  /// Our process has stalled, or no peer has responded to a probe in any way.
  void on_local_fault() noexcept { has_seen_local_fault_ = true; }

  /// Peers have declared us failed. That counts only if we have seen a local fault since the last
  /// failure, so that neither a forged report nor a faulty peer can drain a healthy member.
  ///
  /// Evidence: the test "forged failures cause no flap damping of a healthy member".
  void on_declared_failed();

  /// Brings end() forward if the cluster needs us. Evidence: the scenario damped-and-needed.
  ///
  /// Ends the damping if no peer is left. Evidence: the scenario damped-and-abandoned.
  ///
  /// Otherwise a peer must have accepted us at or after end(), so that an isolated member never
  /// takes back keys that its peers are serving. Evidence: the scenario damped-and-isolated.
  void update(base::time_point last_accepted);

  /// Ends the damping, and clears our failure history.
  void reset() noexcept;

 private:
  /// Whether more than three quarters of the members of each of our rings take keys without us.
  /// Otherwise the rest might be overloaded. Evidence: the scenario damped-and-needed-while-paused.
  bool can_be_spared() const;

  shared_state& shared_;
  bool is_active_ = false;
  bool has_seen_local_fault_ = false;
  base::time_point failed_at_ = base::time_point::min();  ///< Our last failure that counted.
  base::time_point end_{};
};

}  // namespace lifering::swim
