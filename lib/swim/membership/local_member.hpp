// Everything that concerns our own entry in the member table: publishing changes of our record,
// refuting suspicions (SWIM 4.2), choosing our epoch, and settling which of two processes with our
// name may stay.
//
// While the other members do not count us (they refuse us, or flap damping keeps us out), our own
// row says `failed`. Our ring then lacks us just as theirs do, so we claim no keys.
#pragma once

#include <cstdint>

#include "swim/membership/failure_detector.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// Maintains our own record in the member table, and defends it against false accusations.
class local_member {
 public:
  local_member(shared_state& shared, const failure_detector& detector) noexcept
      : shared_(shared), detector_(detector) {}

  /// Publishes a change of our own record, with the next incarnation.
  void publish(record_fields changed, gossip_class kind);

  /// An update about our name has arrived. `from` is the sender's row, or no_row.
  void on_update(const update& item, row_id from);

  /// Continues with a new epoch above `remembered`, the epoch that the cluster remembers for our
  /// name. Does nothing if ours is higher already. A very large jump is allowed only if
  /// `is_fetched`, which says that `remembered` came from a peer to which we connected ourselves.
  void raise_epoch(std::uint64_t remembered, bool is_fetched = false);
  /// Called for a ping whose target is not our name and epoch. Returns true if it was meant for an
  /// earlier epoch of our name; the caller then answers with our record, so that the sender learns
  /// of the restart. If no member has confirmed our epoch yet, it is first raised above the
  /// target's.
  bool is_for_earlier_epoch(const ping& request);

  /// Returns true if the ack answers our ping to a process with our name and a higher epoch.
  bool on_ack(std::uint64_t sequence);

  /// A member has refused us because `other` has our name and answers probes. We stop, unless other
  /// members have admitted us. In that case the other process may be getting the same refusal, so
  /// the higher epoch decides instead, and only one of the two stops.
  void on_name_in_use(const record_ptr& other);
  /// The record of the process that has taken our name. Only valid after we have stopped because of
  /// it.
  const record& incumbent() const noexcept;

  /// A peer has answered a probe or a join, and said whether it counts us as a member.
  void on_answer(bool is_member) noexcept;
  /// Works out from our peers' answers and silence whether we are alone, joined, refused or
  /// isolated. Called after each input.
  void update_connectivity();

  /// Marks our row as left and queues that update.
  void announce_leave();

  /// A probe of ours got no answer at all, which may be our own fault.
  void on_unanswered_probe() noexcept { noticed_own_fault_ = true; }
  /// Called after our process has stalled. `may_be_failed` says that the stall was long enough for
  /// the others to have declared us failed.
  void after_stall(bool may_be_failed);

  void advance();
  base::time_point next_deadline() const noexcept;

  /// When our flap damping ends; valid while `shared_state::is_damped` is set.
  base::time_point damping_end() const noexcept { return damped_until_; }

 private:
  void on_accusation(const update& item, row_id from);
  void refute(std::uint64_t accused_incarnation);
  void leave_ring(std::uint64_t incarnation);
  void return_to_ring();
  void count_failure() noexcept;
  void begin_damping(const update& failure);
  /// Gossips our failure count, from which peers can tell how long we stay out of the ring.
  void announce_damping();
  void extend_damping();
  /// Handles an update that gives our name a higher epoch than ours.
  void on_higher_epoch(const update& item);
  /// Whether another process with our name and a higher epoch may be running.
  bool has_name_conflict() const noexcept;
  void ping_name_rival();
  /// Whether we must stop, because another process with our name runs and peers no longer accept
  /// us.
  bool must_yield_name() const noexcept;
  /// Stops this member, because the process `other` has taken its name.
  void yield_name_to(record_ptr other);
  bool is_epoch_too_high(std::uint64_t epoch, bool is_fetched = false) noexcept;

  shared_state& shared_;
  const failure_detector& detector_;
  base::time_point last_refutation_{};  ///< When we last refuted an accusation.
  /// The latest `failed` update about us that we have reported to the application.
  precedence last_failure_{};
  /// Our epoch before the current input. The limit on how far our epoch may jump is measured from
  /// it, so that several updates in one packet cannot add up to a larger jump.
  std::uint64_t epoch_before_input_ = shared_.self->epoch;

  // Flap damping.
  base::time_point damped_until_{};
  std::uint32_t failures_ = 0;    ///< Our recent failures, by our own count.
  base::time_point failed_at_{};  ///< When the last of those failures happened.
  /// Since our last counted failure, we have stalled or a probe of ours went unanswered.
  bool noticed_own_fault_ = false;
  /// During flap damping we have stalled or been cut off again, and have counted that as one more
  /// failure.
  bool failed_while_damped_ = false;
  base::time_point last_stall_ = base::never;
  /// We refute no suspicion before this time. After repeated stalls we first have to learn whether
  /// we were declared failed, because that would start flap damping.
  base::time_point refute_from_{};
  /// We have put off refuting a suspicion of us, because it came before `refute_from_`.
  bool refutation_deferred_ = false;

  // Connectivity.
  bool admitted_ = false;             ///< A peer has said that we are a member.
  unsigned denials_ = 0;              ///< Consecutive answers that said that we are not a member.
  base::time_point last_accepted_{};  ///< When a peer last said that we are a member.
  base::time_point denied_since_{};
  base::time_point last_denial_{};  ///< When a peer last said that we are not a member.

  /// The rival: a process with our name and a higher epoch, which may be running elsewhere.
  struct {
    record_ptr rival;
    std::uint64_t sequence = 0;  ///< The sequence number of our last ping to the rival.
    base::time_point next_ping{};
    int pings_left = 0;
    bool has_answered = false;
  } conflict_;

  /// How many pings a process with our name and a higher epoch gets before we take it for dead. At
  /// 40 % packet loss, a running process misses all of them once in several hundred conflicts.
  static constexpr int conflict_pings_max = 10;
  /// How many answers in a row must say that we are not a member before we count as refused.
  static constexpr unsigned denials_needed = 3;
};

}  // namespace lifering::swim
