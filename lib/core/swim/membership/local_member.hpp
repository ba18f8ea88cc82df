// Everything that concerns our own entry in the member table: publishing changes of our record,
// refuting suspicions (SWIM 4.2), choosing our epoch, and settling which of two processes with our
// name has it.
//
// While the other members reject us, our own entry says `failed`. Our ring then lacks us just as
// theirs do, so we own no keys.
//
// Of two processes with one name (rivals), the one with the higher generation has the name. Within
// one generation the older one has it, and raises its generation so that all members accept it. The
// loser waits: to the members it seems to have stopped, but it keeps pinging the winner, and it
// joins again when the winner is gone. Only a member's report lets it raise its generation, so a
// loser that wrongly takes the winner for gone cannot displace it.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <utility>
#include <vector>

#include "swim/membership/classified_sender.hpp"
#include "swim/membership/failure_detector.hpp"
#include "swim/membership/flap_damping.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// Pings a process that is not a member over TCP. Returns false if too many streams are open.
/// Call it only from a timer: opening a stream invalidates the one whose frame is being handled.
using stream_pinger = std::function<bool(const record& target, std::uint64_t sequence)>;

/// Maintains our own record in the member table, and defends it against false accusations.
class local_member {
 public:
  local_member(shared_state& shared, const failure_detector& detector, flap_damping& damping,
               stream_pinger ping_by_stream)
      : shared_(shared),
        detector_(detector),
        damping_(damping),
        ping_by_stream_(std::move(ping_by_stream)) {}

  /// Publishes a change of our own record, with the next incarnation.
  void publish(record_fields changed, gossip_class kind);

  /// An update about our name has arrived. `from` is the sender's index, or no_member.
  void on_update(const update& item, member_index from);

  /// Raises our epoch above `remembered`, the epoch that the cluster has for our name, so that
  /// peers take us for the newer process. Does nothing if our generation is higher already.
  /// `is_fetched` says that the value came over a connection that we opened, which permits a much
  /// larger jump.
  void raise_epoch(std::uint64_t remembered, bool is_fetched = false);
  /// Handles a ping that is addressed to another name or epoch than ours. Returns true if it was
  /// meant for an earlier process with our name; the caller then responds with our record. If no
  /// member has accepted us yet, this first raises our epoch above the one in the ping.
  bool on_misdirected_ping(const ping& request);

  /// Starts to ping this other process with our name, to decide which of the two keeps the name.
  void on_rival(const record_ptr& rival);
  /// Returns true if the ack responds to our ping to another process with our name.
  /// An ack from an address to which we sent no such ping doesn't count if `via` is
  /// origin::other_address.
  bool on_ack(const ack& response, const sender& from, const endpoint& source, origin via);
  /// The member at `seed` has sent this rejection, because it lists another process under our name.
  void on_name_in_use(const endpoint& seed, const packet& rejected);
  /// A process that knows of no running rival has responded, so we are not isolated. It is a member
  /// that has accepted an exchange, or a process that waits for its own name.
  void on_response_without_rival() noexcept;
  void on_port_closed(const endpoint& address) noexcept;
  /// Whether a rival has our name, or may turn out to have it.
  bool is_name_contested() const noexcept {
    return has_name_conflict() && excludes(conflict_.rival->epoch, shared_.self()->epoch);
  }
  /// The process that has our name while we wait for it, and otherwise null.
  record_ptr incumbent() const noexcept {
    return shared_.awaits_name() ? conflict_.rival : nullptr;
  }
  /// A process with our name has pinged us, as it does for as long as it waits for the name.
  void on_duplicate_ping(const endpoint& source) noexcept {
    duplicate_ = source;
    duplicate_heard_ = shared_.now();
  }
  /// The address of another process that is waiting for our name, if there is one.
  std::optional<endpoint> waiting_duplicate() const noexcept;

  /// A peer has responded to a probe or a join, and said whether it counts us as a member.
  void on_peer_response(bool is_member) noexcept;
  /// When a peer last said that we are a member.
  base::time_point last_accepted() const noexcept { return last_accepted_; }
  /// Whether a peer has said that we are a member within the last two probe intervals. Responses
  /// that may have waited in the socket during a stall don't count.
  bool is_accepted() const noexcept;
  /// Determines from our peers' responses, or their absence, whether we are alone, joined, rejected
  /// or isolated. Called after each input.
  void update_connectivity();

  /// Marks our entry as left and queues that update.
  void announce_leave();
  /// Our leave has ended, so this member takes no more part in the protocol.
  void finish_leave() noexcept { shared_.set_state({}, run_state::left); }

  /// Neither the target of a probe nor any indirect prober has responded.
  void on_probe_without_response() noexcept { damping_.on_local_fault(); }
  bool is_damped() const noexcept { return damping_.is_active(); }

  /// Pings another process that has our name, if there is one.
  void advance();
  base::time_point next_deadline() const noexcept;

 private:
  /// Whether two peers reject us, or every alive peer that we have recently heard from does. A
  /// single peer may be the faulty one, and several consecutive probes may happen to go to it.
  /// Evidence: the scenario rejected-by-faulty-peer.
  bool is_rejection_confirmed() const noexcept;
  /// Handles a `suspect` or `failed` update about our current epoch.
  void on_accusation(const update& item, member_index from);
  /// Gossips that we are alive, with an incarnation above the accusation's, which overrides it.
  void refute(std::uint64_t accused_incarnation);
  /// Whether flap damping has begun, but our record does not show that yet.
  bool must_drain() const noexcept {
    return is_damped() && shared_.self()->phase == member_phase::serving;
  }
  /// Marks our own entry as failed, which takes us out of our own ring.
  void leave_ring(std::uint64_t incarnation);
  void return_to_ring();
  /// Handles an update about a process with our name and at least our generation.
  void on_other_process(const update& item);
  /// Whether another process with our name may be running.
  bool has_name_conflict() const noexcept { return conflict_.rival && shared_.running(); }
  bool is_rival_unresponsive() const noexcept {
    return conflict_.pings.size() >= max_conflict_pings;
  }
  /// Pings the rival, directly and through a member.
  void ping_rival();
  void wait_for_name(const sender& informant) noexcept;
  void end_conflict() noexcept;
  /// Returns true, and counts a dropped update, if this epoch is so far above ours that it is
  /// probably forged (see generation_window).
  bool reject_high_epoch(std::uint64_t epoch, bool is_fetched = false) noexcept;

  shared_state& shared_;
  const failure_detector& detector_;
  flap_damping& damping_;
  stream_pinger ping_by_stream_;
  base::time_point last_refutation_{};  ///< When we last refuted an accusation.
  /// The latest `failed` update about us that we have reported to the application.
  precedence last_failure_{};
  /// Our epoch before the packet that is being handled. The limit on raising our epoch is measured
  /// from here, so that it applies to the whole packet and not to each update in it.
  std::uint64_t epoch_before_input_ = shared_.self()->epoch;

  // Connectivity.
  bool admitted_ = false;    ///< A peer has said that we are a member.
  unsigned rejections_ = 0;  ///< Consecutive responses that said that we are not a member.
  base::time_point last_accepted_{};
  base::time_point rejected_since_{};
  base::time_point last_rejection_{};  ///< When a peer last said that we are not a member.

  /// The rival: another process with our name, which may be running elsewhere.
  struct name_conflict {
    record_ptr rival;
    /// The sequence numbers and times of our pings since the rival's last ack.
    std::vector<std::pair<std::uint64_t, base::time_point>> pings;
    base::time_point next_ping{};
    std::optional<endpoint> rejecting_seed;  ///< It lists the rival, so it can relay our pings.
    /// We are waiting, and the rival has peers that can report its failure.
    bool has_other_members = false;
  } conflict_;
  std::optional<endpoint> duplicate_;  ///< The source of the last ping under our own name.
  base::time_point duplicate_heard_{};

  /// How many consecutive pings another process with our name must miss to count as unresponsive.
  /// At 40 % packet loss, a running process misses all of them once in several hundred conflicts.
  static constexpr std::size_t max_conflict_pings = 10;
  /// How many consecutive responses must say that we are not a member before we count as rejected.
  static constexpr unsigned rejections_needed = 3;
};

}  // namespace lifering::swim
