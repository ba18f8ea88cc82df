// Decides whether we are in contact with `options::quorum` members.
//
// Normally the member list tells. But a small minority can take a minute to remove a large
// majority, since most of its probes and gossip are lost. So if a probe of ours has failed, or
// our local health is poor, we hold a *roll call*: we ping all peers, and count those that respond.
// It ends early once our health is good, there are no suspects, and every peer whose probe has
// failed has responded or is gone.
// Evidence: the scenario quorum-two-of-100.
#pragma once

#include <cstdint>
#include <optional>
#include <set>

#include "swim/membership/failure_detector.hpp"
#include "swim/membership/stream_handler.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

class quorum_tracker {
 public:
  quorum_tracker(shared_state& shared, const failure_detector& detector,
                 stream_handler& streams) noexcept
      : shared_(shared), detector_(detector), streams_(streams) {}

  /// Members of weight 0 don't count. Suspects do, or a brief pause would stop a cluster that is
  /// exactly at its quorum. No peer counts while a roll call has failed, or we are isolated.
  /// Evidence: the scenario quorum-tolerates-outage.
  bool is_met() const noexcept;

  /// Whether an operator lets us serve below the quorum.
  bool is_overridden() const noexcept { return is_overridden_; }
  void begin_override() noexcept { is_overridden_ = true; }
  /// Reports a change of is_met(). Ends the override once the quorum is met, or we have to find a
  /// cluster again. Call it after every input, since the quorum may return only for a moment.
  /// Evidence: the scenario quorum-returns-for-a-moment.
  void update();

  /// Returns whether the ack is a response to our roll call.
  bool on_ack(std::uint64_t sequence, member_index peer);
  /// This peer has responded to the roll call or probe with this sequence number, on any path.
  void on_response(member_index peer, std::uint64_t sequence);
  void on_probe_failed(member_index peer);
  /// A process has joined or returned. It gets time to respond before we conclude that we lack the
  /// quorum. Evidence: the scenario quorum-restored-late.
  void on_new_peer() noexcept;

  void advance();
  base::time_point next_deadline() const noexcept { return call_.next_round; }

 private:
  struct roll_call {
    std::optional<std::uint64_t> sequence;  ///< Empty while we hold no roll call.
    base::time_point next_round = base::never;
    base::time_point deadline = base::never;  ///< From then on, we lack the quorum.
    /// Set if enough peers have responded once, but after the deadline. They must all respond again
    /// by this time, or we start counting anew. Evidence: the scenario quorum-scattered-responses.
    base::time_point repeat_end = base::never;
    std::set<member_index> responders{};
  };

  /// Whether we and these peers are enough.
  bool suffice(const auto& peers) const noexcept;
  /// Also pings over TCP if a peer has recently responded only that way.
  void ping_peers(std::uint64_t sequence, const std::set<member_index>& except = {});
  /// How long the peers have to respond to a roll call.
  base::duration response_time() const noexcept;
  void advance_roll_call();
  /// Forgets the responses to a failed roll call.
  void repeat_roll_call();
  /// Called when enough peers have responded.
  void end_roll_call();

  shared_state& shared_;
  const failure_detector& detector_;
  stream_handler& streams_;
  roll_call call_;
  bool was_met_ = shared_.settings.quorum.value_or(0) <= 1;  ///< At the last update().
  bool is_overridden_ = false;
  bool listed_enough_ = false;  ///< Whether the member list sufficed at the last advance().
  std::set<member_index> unresponsive_;  ///< They have not responded since our probe failed.
  /// While we are isolated: from when on that means that we lack the quorum.
  base::time_point isolation_deadline_ = base::never;
};

}  // namespace lifering::swim
