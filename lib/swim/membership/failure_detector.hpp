// From a failed probe to a failed member (SWIM 4.2, Lifeguard IV-B): the running suspicions, their
// timeouts, and which `suspect` and `failed` updates are accepted.
//
// Beyond the papers, a failure needs up to three independent accusers, so that one sick member
// removes no healthy one. And the timeout follows the accusers' evidence:
//
//     the suspect's port is closed    a quarter of the shortest suspicion: the process is dead
//     its host accepts no connection  until the outage has lasted `tolerated_outage`
//     anything else                   Lifeguard's timeout, and no less than in the row above
#pragma once

#include <cstdint>
#include <vector>

#include "swim/state/shared_state.hpp"
#include "swim/state/suspicion.hpp"

namespace lifering::swim {

class failure_detector {
 public:
  explicit failure_detector(shared_state& shared) noexcept : shared_(shared) {}

  /// Our own probe of this member has failed. The flags are those of `update`.
  void accuse(row_id id, bool refused, bool unreachable);

  /// A `suspect` or `failed` update about row `id`. `from` is the sender's row, or no_row.
  void on_suspect(row_id id, const update& item, row_id from);
  void on_failed(row_id id, const update& item, row_id from);

  /// The view of peer `from` shows a present member as suspect or failed. Views may be old, so the
  /// member is asked to refute; the peer counts as an accuser only if we suspect the member too.
  void on_accusing_row(row_id id, const view_row& theirs, row_id from);

  /// A packet of this present member has arrived.
  void on_heard(row_id id);

  /// A failed member has refuted, so a partition may be healing.
  void on_return() noexcept { merging_until_ = shared_.now + longest_suspicion(); }

  /// Ends the suspicion of a member, if one is running.
  void dismiss(row_id id) noexcept;

  /// Marks a present member as failed, notifies the application and gossips it.
  void declare_failed(row_id id, std::uint64_t incarnation, std::uint32_t witnesses,
                      std::uint32_t failures);

  /// Pings member `id` with a suspicion of `instance`, which has its name, so that it refutes.
  void request_refutation(row_id id, const record_ptr& instance, std::uint64_t incarnation);

  /// Our process did not run: extends all suspicions `by` that much, and neither accuses nor fails
  /// any member during the `grace` period.
  void postpone(base::duration by, base::duration grace) noexcept;

  void advance();
  base::time_point next_deadline() const noexcept;

  /// Whether we know two or more peers and have heard none for the longest suspicion.
  bool isolated() const noexcept;
  base::duration shortest_suspicion() const noexcept;
  base::duration longest_suspicion() const noexcept;
  std::size_t suspicions() const noexcept { return suspicions_.size(); }

 private:
  suspicion* find(row_id id) noexcept;
  suspicion& suspect(row_id id, std::uint64_t incarnation, const accuser& by);
  void gossip_suspicion(row_id id, const accuser& by);
  void check_for_ourselves(row_id id, std::uint64_t incarnation);
  void correct(row_id peer, row_id about);
  bool exceeds_window(row_id id, std::uint64_t incarnation) noexcept;
  bool accepts_accuser(row_id id, const update& item);
  std::size_t witnesses_needed(row_id id) const noexcept;
  void set_deadline(suspicion& running);
  void expire(suspicion& running);
  std::uint32_t count_failure(row_id id) const;

  /// The suspicions that one accuser has raised in the current period.
  struct accusation_count {
    row_id accuser;
    unsigned count;
  };

  shared_state& shared_;
  std::vector<suspicion> suspicions_;  ///< One per suspect row; few enough for linear search.
  std::vector<accusation_count> accusations_;
  base::time_point accusations_until_{};
  base::time_point grace_until_{};
  /// While a partition heals, a `failed` update may be the other side's opinion of a healthy
  /// member.
  base::time_point merging_until_{};
  bool isolation_reported_ = false;
};

}  // namespace lifering::swim
