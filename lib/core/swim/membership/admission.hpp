// Admission is the one place that decides whether a sender is trusted, and which processes become
// members. SWIM trusts every update. We don't, because one misconfigured or invented member would
// get a share of the keys. So every packet is classified here first, and every record passes
// through here on its way to the member table. The rules are:
//
//   1. A member has one address, the one in its record. Replies go to a packet's source address,
//      but the source address never changes a record.
//   2. A process becomes a member only after it has responded at its address, by UDP or TCP. It
//      must have responded to us or to a sender that has the right to vouch for it. The same
//      holds for a failed member that returns. An attacker can write a member's name into a packet,
//      so a sender vouches only from its own address. A sender that we don't know never vouches,
//      even with the encryption key: a member that it names could leave without ever learning of
//      us.
//   3. Only a higher generation replaces a process. We let a new process at another address raise
//      its generation above an alive member's only after our own probe of that member has failed
//      without even connecting, and no packet of it has arrived meanwhile.
//   4. Loopback addresses are accepted only while all members run on a single host.
//   5. An unverified address gets no more bytes in reply than came from it, so an attacker can't
//      flood a third party by forging its address. While the view is not changing, an address that
//      an unencrypted datagram merely names gets one ping for that datagram, or four if the sender
//      gives it as its own.
//   6. Every sender whose packets can be read may query our identity (see inspector.hpp).
//   7. An address is no identity. A packet to a member names the process that it is meant for, and
//      every other process ignores it. That other process may belong to another installation, which
//      has been given the address of a dead member.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "swim/membership/membership.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// How the sender of a packet relates to our member table. This decides what it may do.
enum class sender_state : std::uint8_t {
  /// The sender uses another key placement algorithm than we do, lacks a name or an epoch, or is
  /// this very process.
  invalid,
  misdirected,  ///< The packet is meant for a process that had our address before us.
  /// Our table has another epoch for the sender's name, of at least the sender's generation.
  replaced,
  same_name,       ///< The sender is another process with our own name.
  unknown_sender,  ///< The sender is not in the table.
  tombstone,       ///< The sender is in the table as failed or left.
  member,          ///< The sender is in the table as alive or suspect.
};

/// What a sender is allowed to cause. rights_of() is the table of who has which right.
struct sender_rights {
  bool may_ping;  ///< We acknowledge the sender's pings, and its acks count for our probes.
  /// We apply the sender's updates about known members. New members that it names are pinged first.
  bool may_gossip;
  bool may_vouch;  ///< We admit the new members that the sender names without pinging them first.
  /// We send the sender gossip, make indirect probes for it, compare views with it, and accept its
  /// messages to the application.
  bool is_served;
};

/// What a sender in this state is allowed to cause.
constexpr sender_rights rights_of(sender_state state) noexcept {
  // clang-format off
  switch (state) {                          // may_ping    may_gossip may_vouch is_served
    case sender_state::invalid:        return {false,      false,     false,    false};
    case sender_state::misdirected:    return {true,       false,     false,    false};
    case sender_state::replaced:       return {false,      false,     false,    false};
    case sender_state::same_name:      return {true,       false,     false,    false};
    case sender_state::unknown_sender: return {true,       true,      false,    false};
    case sender_state::tombstone:      return {true,       true,      true,     true};
    case sender_state::member:         return {true,       true,      true,     true};
  }
  // clang-format on
  return {};
}

/// The sender of the packet that is being handled.
struct classified_sender {
  std::string_view name;
  std::uint64_t epoch = 0;
  sender_state state = sender_state::invalid;
  sender_rights rights{};
  member_index index = no_member;  ///< The sender's index in the member table; set only for
                                   ///< `tombstone` and `member`.

  /// The sender's identity is credible: the packet came from the address in its record, was
  /// encrypted, or came on a connection that we opened. Otherwise the sender is behind a NAT, or
  /// only claims this name.
  bool is_proven = false;
  bool is_fetched = false;  ///< The packet is part of a view that we have requested over TCP.
  std::uint64_t ring_incarnation = 0;  ///< See sender::ring_incarnation.

  /// Whether the record describes the sender itself.
  bool is(const record& other) const noexcept {
    return other.epoch == epoch && other.name() == name;
  }
};

/// A process that we have heard of, and that is being checked before it enters the member table.
struct candidate {
  enum class step : std::uint8_t {
    pinging,  ///< The candidate has not responded at its address yet.
    /// The candidate has responded, but a member (the incumbent) has the same name. We probe
    /// that member, and admit the candidate only if the probe fails.
    probing_incumbent,
    admitted,
    rejected,
  };

  record_ptr record;  ///< The candidate's member record.
  /// If the candidate joins over TCP, its stream, which waits for our decision.
  std::optional<stream_id> stream{};
  /// We have only heard of the candidate from a third party, so it gets fewer pings.
  bool is_third_party = false;
  /// The member that last told us of the candidate. If our direct ping gets no ack, we request
  /// an indirect probe from this member.
  record_ptr reported_by{};
  /// The candidate has restarted with a generation no higher than the one that we remember for
  /// its name. We verify its address now, but store its record only after it has raised its epoch.
  bool is_provisional = false;
  /// We have pinged the candidate over TCP, which is done at most once.
  bool tried_stream = false;
  step stage = step::pinging;
  std::uint64_t sequence = 0;  ///< The sequence number of our pings to the candidate.
  base::time_point next_try{};
  unsigned tries = 0;  ///< How often we have tried to ping the candidate.
  /// How many more pings we may send to the candidate. The limit keeps a forged datagram from
  /// making us flood a third party. At 0, the retry timer keeps running but sends nothing.
  unsigned pings_allowed = ~0u;
  /// When `pings_allowed` was last raised. It keeps one datagram from raising the limit twice.
  base::time_point last_reported{};
  unsigned closed_ports = 0;    ///< Pings that caused a "port unreachable" error.
  swim::rejection rejection{};  ///< Why the candidate was rejected.

  /// Whether the candidate is still being checked, and so is neither admitted nor rejected.
  bool pending() const noexcept {
    return stage == step::pinging || stage == step::probing_incumbent;
  }
};

/// Decides which senders are trusted, and verifies new processes before they become members.
class admission {
 public:
  admission(shared_state& shared, membership& members, local_member& local,
            failure_detector& detector, stream_pinger ping_by_stream)
      : shared_(shared),
        members_(members),
        local_(local),
        detector_(detector),
        ping_by_stream_(std::move(ping_by_stream)) {}

  // Senders.

  /// Classifies the sender of a datagram, and applies those piggybacked updates that the sender has
  /// the right to make. `is_reply` says that the datagram is a response to one that we sent to its
  /// source address, which shows that the sender can be reached there.
  classified_sender receive(const packet_received& datagram, bool is_reply);
  /// Classifies the sender of a stream frame and applies its updates, as for a datagram.
  classified_sender receive(const stream_received& frame);

  /// Merges one entry of the sender's member table into ours, if the sender has the right to.
  /// Returns true if our entry is newer, in which case the caller should send ours back.
  bool merge_entry(const view_entry& incoming, const classified_sender& sent_by);

  /// What we tell another process with the name of member `id`. Any state but alive lets that
  /// process raise its generation, so we don't report a recent suspicion. The rival suggests that
  /// the member is gone, so this also probes the member.
  /// Evidence: the scenario survivor-meets-new-cluster.
  update report_for_rival(member_index id);

  /// Marks the outgoing datagrams that go to unverified addresses, among the queued effects from
  /// index `first` on. The I/O driver limits the bytes that are sent to such addresses, so that we
  /// cannot be used to flood a third party.
  void mark_recipients(std::size_t first);
  /// Whether the member table has this name at this address, in whatever state.
  bool is_member_at(std::string_view name, const endpoint& address) const noexcept;

  /// Notes that a datagram from this address could not be decrypted; see try_presume_ack().
  void on_undecryptable(const endpoint& from);
  /// Returns true, and counts an ack, if this member has sent packets that we cannot decrypt. After
  /// a faulty key rotation a healthy member does that, and the operator needs time to repair the
  /// keys. Such packets can be forged, so they count only for one minute after the last readable
  /// one.
  /// Evidence: the test "a member whose packets can no longer be decrypted is not immediately
  /// declared failed".
  bool try_presume_ack(member_index id) noexcept;

  /// A peer's member list differs from ours, so it may name members that we don't know yet.
  void on_view_differs() noexcept { view_differed_at_ = shared_.now(); }

  // Our own admission.

  /// Notes a ping by which the sender may be verifying our address.
  void note_admission_ping(std::string_view sender, std::uint64_t epoch) noexcept;
  /// Whether a process that we don't know yet has recently verified our address, and so may have us
  /// in its ring.
  /// Evidence: the scenario leave-while-joining.
  bool is_being_admitted() const noexcept;

  // View exchanges.

  /// The reason to reject a peer's request to exchange views, or nothing if we accept it.
  std::optional<rejection> check_request(const sender& from, const sync_request& request) const;

  /// Merges a peer's member table, received on a stream, into ours. If the sender is new, it
  /// becomes a candidate, once per stream. `peer` is the address at the other end of the
  /// connection. `request` is the one with which the sender has opened it, if it has.
  void merge_view(stream_id stream, const endpoint& peer, const sender& from,
                  const sync_request& request, const view_entries& view);

  /// The candidate at the other end of a stream, or null.
  const candidate* candidate_on(stream_id stream) const noexcept;
  /// Removes the candidate that was joining over this stream, if there is one.
  void on_stream_closed(stream_id stream);

  // Verifying candidates.

  /// If the ack matches our ping to a candidate, counts that candidate's address as verified and
  /// returns the candidate. Otherwise returns null.
  const candidate* on_ack(std::uint64_t sequence, const sender& from);
  void on_port_closed(const endpoint& address) noexcept;
  /// Called when our probe of a member has ended. Candidates that want this member's name are
  /// rejected if it has responded, and admitted otherwise. Returns true if there was such a
  /// candidate.
  bool on_probe_ended(member_index id, bool was_acked);
  /// Called when a record has been stored at index `id` of the member table.
  void on_record(member_index id);

  /// Returns whether any candidate was admitted or rejected since the last call, and removes the
  /// decided candidates that no stream is waiting for.
  bool collect_decisions();

  /// Repeats the pings that are due, and rejects the candidates that never responded.
  void advance();
  base::time_point next_deadline() const noexcept;
  void stop() noexcept { candidates_.clear(); }

  /// How often a candidate is pinged before it is rejected. At 40 % packet loss a ping or its ack
  /// is lost with probability 0.64, and 0.64^28 is below 10^-5.
  static constexpr unsigned max_tries = 28;
  /// How often we ping a candidate that has not contacted us itself, but was named by another
  /// sender.
  static constexpr unsigned max_third_party_tries = 6;
  /// After this many unacknowledged UDP pings, about a second, a candidate that is joining over TCP
  /// is pinged over TCP as well.
  static constexpr unsigned tries_before_stream = 12;
  /// A candidate gets only this many pings once `closed_ports_needed` of them caused a "port
  /// unreachable" error. A single report may be an accident, such as a port that opens late.
  static constexpr unsigned max_closed_port_tries = 14;
  /// How many "port unreachable" errors convince us that a candidate's port is closed.
  static constexpr unsigned closed_ports_needed = 4;

 private:
  /// Looks the sender up in the member table to find its rights.
  classified_sender classify(const sender& from) const noexcept;
  /// The part that both public receive() functions share: classifies the sender and applies its
  /// updates.
  classified_sender receive(const packet& content, bool has_key, bool is_reply,
                            const endpoint& source);
  /// Returns true if a received record may go into the member table immediately. If its address has
  /// to be verified first, this starts pinging the address and returns false.
  bool screen_record(const record_ptr& incoming, const classified_sender& sent_by);
  /// Returns true if the record could be that of a real member. Otherwise counts it as dropped.
  bool validate(const record& incoming, bool is_fetched = false);
  /// Whether our entry for a peer's name keeps this record out; see excludes().
  bool is_excluded(const record& incoming) const noexcept;
  /// Whether the record would add a member: an unknown name, a higher generation, or a failed
  /// member's refutation.
  bool adds_member(const record& incoming) const noexcept;
  /// Whether we distrust the current packet even if it comes from a member's address, and so ping
  /// the new members that it names. That applies to unencrypted datagrams while the member list is
  /// stable. It does not apply while members are joining, since all those pings would slow the
  /// joins down.
  bool may_be_forged() const noexcept;
  /// Whether we trust this sender's report of a rival (another process with our name). A real rival
  /// makes the member lists differ, or makes our peers stop accepting us. Without either sign, we
  /// ignore a report that may be forged.
  bool may_report_rival(const classified_sender& sent_by) const noexcept;
  /// Whether the record gives a present member another address.
  bool has_moved(const record& incoming) const noexcept;
  /// The reason why no member of this cluster can have that address, or an empty text if one can.
  std::string_view address_problem(const endpoint& address) const;
  /// Handles the entry in which the peer on a stream describes itself as a new member.
  void merge_peer_entry(stream_id stream, const endpoint& peer, const record_ptr& incoming,
                        bool is_provisional);

  /// Starts to verify a process that we have learned of by gossip, or updates its entry in
  /// `candidates_`. `has_responded` says that the process has responded at its address already.
  void add_candidate(const record_ptr& incoming, const classified_sender& sent_by,
                     bool has_responded = false);
  /// Starts to ping the candidate, with a new sequence number, so that an ack from an earlier
  /// address does not count.
  void start_pinging(candidate& waiting);
  void send_ping(candidate& waiting);
  /// Called when the candidate has responded at its address. Admits it, or first probes the member
  /// that has its name.
  void on_verified(candidate& waiting);
  /// The index of the member whose name this record's process wants to take, or no_member.
  /// There is no such conflict if both have the same address, since the old process must then be
  /// gone, or if both epochs belong to the same process.
  /// Evidence: the test "a process with a duplicate name is rejected at each restart, until the
  /// original is gone".
  member_index incumbent_of(const record& incoming) const noexcept;
  /// Whether this member is alive, or has been a suspect for less than `tolerated_outage`.
  bool keeps_name(member_index id) const noexcept;
  void admit(candidate& waiting);
  /// Admits a candidate whose process is the member `id` already. If it has raised its epoch on
  /// another connection, it no longer acks the pings for this one.
  bool admit_if_listed(candidate& waiting, member_index id) noexcept;
  void reject_candidate(candidate& waiting, rejection reason);
  /// Rejects the candidate because its address is unusable; `problem` says why.
  void reject_address(candidate& waiting, std::string_view problem);
  rejection cluster_full_rejection() const;

  shared_state& shared_;
  membership& members_;
  local_member& local_;
  failure_detector& detector_;
  stream_pinger ping_by_stream_;
  std::vector<candidate> candidates_;  ///< The processes that we check before they become members.
  /// The sources of the latest datagrams that we could not decrypt, each with the time of its last
  /// one.
  std::vector<std::pair<endpoint, base::time_point>> undecryptable_;
  /// The source address of the datagram that is being handled, if it is unverified. We send it no
  /// more bytes than it has sent us, since the address may be forged.
  std::optional<endpoint> unverified_source_;
  bool is_forgeable_ = false;  ///< The packet that is being handled is an unencrypted datagram.
  bool spans_hosts_ = false;   ///< A member on another host has been admitted.
  /// A candidate was admitted or rejected since the last collect_decisions().
  bool has_decided_ = false;
  base::time_point view_differed_at_ = shared_.now();

  /// A process that is not our peer and has pinged us, possibly in order to admit us.
  struct admitter {
    std::uint64_t name_hash = 0;
    std::uint32_t salt = 0;  ///< Identifies the process; see salt_of().
    base::time_point pinged = base::time_point::min();
  };
  /// The latest senders of admission pings. A join contacts several seeds concurrently.
  std::array<admitter, 8> admitters_;

  /// The most processes that we check concurrently before admitting them as members.
  static constexpr std::size_t max_candidates = 1024;
  /// A member that an unknown sender tells us of becomes a candidate only while there are fewer
  /// candidates than this. Otherwise invented members could crowd out real ones.
  static constexpr std::size_t max_third_party = 64;
  /// The most source addresses that `undecryptable_` remembers.
  static constexpr std::size_t max_undecryptable = 128;
};

/// The error message for a process that wants to join under the name that `incumbent` has.
std::string name_in_use_message(const record& incumbent);

}  // namespace lifering::swim
