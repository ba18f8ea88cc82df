// Everything that concerns our own entry in the member table: publishing changes of our record,
// refuting suspicions (SWIM 4.2), choosing our epoch, and settling which of two processes with our
// name may stay.
//
// While the other members do not count us (they refuse us, or we are held down for flapping), our
// own row says `failed`. Our ring then lacks us just as theirs do, so we claim no keys.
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

  /// Continues as a new instance whose epoch is above `remembered`, the epoch that the cluster
  /// remembers for our name. Does nothing if ours is higher already.
  /// `is_fetched` is as in highest_generation().
  void raise_epoch(std::uint64_t remembered, bool is_fetched = false);
  /// Called for a ping whose target is not this instance. Returns true if it was meant for an
  /// earlier instance of our name; the caller then answers with our record, so that the sender
  /// learns of the restart. If no member has confirmed our epoch yet, it is first raised above the
  /// target's.
  bool succeeds_target(const ping& request);

  /// Returns true if the ack answers our ping to a newer instance of our name.
  bool on_ack(std::uint64_t sequence);

  /// A member has refused us because `holder` has our name and answers probes. We stop, unless
  /// other members have admitted us. In that case the holder may be getting the same refusal, so
  /// the higher epoch decides instead, and only one of the two stops.
  void on_name_in_use(const record_ptr& holder);
  /// The instance that holds our name. Only valid after we have stopped because of it.
  const record& name_holder() const noexcept;

  /// A peer has answered a probe or a join, and said whether it counts us as a member.
  void on_answer(bool is_member) noexcept;
  /// Works out from those answers whether we are alone, joined, refused or isolated. Called after
  /// each input.
  void update_connectivity();

  /// Marks our row as left and queues that update.
  void announce_leave();

  /// A probe of ours got no answer at all, which may be our own fault.
  void on_trouble() noexcept { had_trouble_ = true; }
  /// Called after our process has stalled. `may_be_failed` says that the stall was long enough for
  /// the others to have declared us failed.
  void after_stall(bool may_be_failed);

  void advance();
  base::time_point next_deadline() const noexcept;

  /// When our hold-down ends; valid while `shared_state::held_down` is set.
  base::time_point hold_down_end() const noexcept { return hold_until_; }

 private:
  void on_accusation(const update& item, row_id from);
  void refute(std::uint64_t accused_incarnation);
  void leave_ring(std::uint64_t incarnation);
  void return_to_ring();
  void count_failure() noexcept;
  void begin_hold_down(const update& failure);
  void announce_hold_down();
  void extend_hold_down();
  void on_newer_instance(const update& item);
  bool has_conflict() const noexcept;
  void probe_conflict();
  bool must_give_way() const noexcept;
  void stop_for(record_ptr holder);
  bool exceeds_window(std::uint64_t epoch, bool is_fetched = false) noexcept;

  shared_state& shared_;
  const failure_detector& detector_;
  base::time_point refuted_{};  ///< When we last refuted an accusation.
  /// The latest `failed` update about us that we have reported to the application.
  precedence last_failure_{};
  /// The window of generations counts from this epoch, so that the updates of one packet cannot
  /// raise ours step by step.
  std::uint64_t epoch_before_input_ = shared_.self->epoch;

  // Hold-down.
  base::time_point hold_until_{};
  std::uint32_t failures_ = 0;    ///< Our recent failures, by our own count.
  base::time_point failed_at_{};  ///< When the last of them happened.
  bool had_trouble_ = false;  ///< Since then we have stalled, or a probe of ours went unanswered.
  /// We are held down, are stalled or cut off again, and have counted that as one more failure.
  bool relapsed_ = false;
  base::time_point last_stall_ = base::never;
  /// We refute no suspicion before this time. After repeated stalls we first have to learn whether
  /// we were declared failed, because that would start a hold-down.
  base::time_point refute_from_{};
  bool owes_refutation_ = false;  ///< We have left a suspicion unanswered for that reason.

  // Connectivity.
  bool admitted_ = false;          ///< A peer has said that we are a member.
  unsigned denials_ = 0;           ///< Consecutive answers that said that we are not a member.
  base::time_point counted_at_{};  ///< When a peer last said that we are a member.
  base::time_point denied_since_{};
  base::time_point last_denial_{};

  /// An instance with our name and a higher epoch, which may be running elsewhere.
  struct {
    record_ptr instance;
    std::uint64_t sequence = 0;  ///< Of our last ping to it.
    base::time_point next_ping{};
    int pings_left = 0;
    bool has_answered = false;
  } conflict_;

  /// How many pings a newer instance of our name gets before we take it for dead. At 40 % packet
  /// loss, a running instance misses all of them once in several hundred conflicts.
  static constexpr int conflict_pings_max = 10;
  static constexpr unsigned denials_needed = 3;
};

}  // namespace lifering::swim
