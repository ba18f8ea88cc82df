// Our own row: publishing changes, refuting suspicions, choosing our epoch, and staying out of our
// own ring while the other members' rings lack us.
#pragma once

#include <cstdint>

#include "swim/membership/failure_detector.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

class local_member {
 public:
  local_member(shared_state& shared, const failure_detector& detector) noexcept
      : shared_(shared), detector_(detector) {}

  /// Publishes a change of our own record, with the next incarnation.
  void publish(record_fields changed, gossip_class kind);

  /// An update about our name has arrived. `from` is the sender's row, or no_row.
  void on_update(const update& item, row_id from);

  /// Becomes a new instance with an epoch above `remembered`, unless ours is higher already.
  void raise_epoch(std::uint64_t remembered);
  /// Whether a ping that is not for us is for an earlier instance of our name, and so is answered
  /// with our record. An epoch that no member has confirmed is first raised above the target's.
  bool succeeds_target(const ping& request);

  /// True if the ack comes from a newer instance of our name, for which we then stop.
  bool on_ack(std::uint64_t sequence);

  /// A member has refused us because `holder` has our name and answers. We stop, unless other
  /// members have admitted us: then the epochs decide, so that only one of the two stops.
  void on_name_in_use(const record_ptr& holder);
  /// The instance that we have stopped for.
  const record& name_holder() const noexcept;

  /// A peer has answered a probe or a join, and said whether it counts us as a member.
  void on_answer(bool is_member) noexcept;
  /// Derives our connectivity from those answers. Called after each input.
  void update_connectivity();

  /// Marks our row as left and queues that update.
  void announce_leave();
  /// Starts a new instance after a leave.
  void rejoin();

  /// Our process did not run: a conflicting instance gets that much more time to answer.
  void postpone(base::duration by) noexcept { conflict_.give_up += by; }
  /// Our process has stalled, perhaps for long enough to be declared failed.
  void after_stall(bool may_be_failed);

  void advance();
  base::time_point next_deadline() const noexcept;

 private:
  void on_accusation(const update& item, row_id from);
  void refute(std::uint64_t accused_incarnation);
  void send_own_row(row_id to);
  void leave_ring(std::uint64_t incarnation);
  void return_to_ring();
  void begin_hold_down(const update& failure);
  void extend_hold_down();
  void on_newer_instance(const update& item);
  bool has_conflict() const noexcept;
  void probe_conflict();
  void stop_for(record_ptr holder);
  bool exceeds_window(std::uint64_t epoch) noexcept;

  shared_state& shared_;
  const failure_detector& detector_;
  base::time_point refuted_{};  ///< When we last refuted an accusation.
  evidence last_eviction_{};    ///< The newest failure of ours that the application was told of.

  // Hold-down.
  base::time_point hold_until_{};
  unsigned failures_ = 0;
  bool relapsed_ = false;  ///< The current spell of bad health has been counted as a failure.
  base::time_point last_stall_ = base::never;
  /// After repeated stalls we first ask whether we were declared failed; until then we refute no
  /// suspicion.
  base::time_point refute_from_{};

  // Connectivity.
  bool admitted_ = false;  ///< A peer has said that we are a member.
  unsigned denials_ = 0;   ///< Consecutive answers that said that we are not.
  base::time_point denied_since_{};
  base::time_point last_denial_{};

  /// An instance with our name and a higher epoch, which may be running elsewhere.
  struct {
    record_ptr instance;
    std::uint64_t sequence = 0;  ///< Of our last ping to it.
    base::time_point next_ping{};
    base::time_point give_up{};
  } conflict_;

  /// At 40 % loss this many pings miss a running instance once in some hundred conflicts.
  static constexpr int conflict_pings_max = 10;
  static constexpr unsigned denials_needed = 3;
};

}  // namespace lifering::swim
