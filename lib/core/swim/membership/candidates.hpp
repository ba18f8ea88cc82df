// The candidates: processes that must respond at their address before they become members.
// `admission` decides who becomes a candidate. This module pings them, and admits or rejects them:
//
//     pinging --- ack ---> probing_incumbent --- the incumbent is gone ---> admitted
//        |                         |
//        +--- no ack ---> rejected <--- the incumbent responds
//
// A candidate skips `probing_incumbent` unless a member at another address has its name.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "swim/membership/address_rules.hpp"
#include "swim/membership/membership.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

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

class candidate_list {
 public:
  candidate_list(shared_state& shared, membership& members, const address_rules& addresses,
                 stream_pinger ping_by_stream)
      : shared_(shared),
        members_(members),
        addresses_(addresses),
        ping_by_stream_(std::move(ping_by_stream)) {}

  /// How we have learned of a candidate.
  struct report {
    bool is_third_party = false;            ///< The candidate has not sent the report itself.
    record_ptr reported_by{};               ///< That third party, if it is a member.
    bool is_forgeable_while_quiet = false;  ///< Such a report earns only a few pings.
    bool has_responded = false;             ///< The candidate has responded at its address already.
  };

  /// Starts to verify a process, or updates its entry. Returns whether the report itself has
  /// verified the address.
  bool add(const record_ptr& incoming, const report& heard);
  /// Starts to verify the process at the other end of a stream. If its address has a `problem`, it
  /// is rejected immediately.
  void add_on_stream(candidate joining, std::string_view problem, bool has_responded);
  std::size_t size() const noexcept { return candidates_.size(); }

  /// The candidate at the other end of a stream, or null.
  const candidate* on_stream(stream_id stream) const noexcept;
  /// Removes the candidate that was joining over this stream, if there is one.
  void on_stream_closed(stream_id stream);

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
  void admit(candidate& waiting);
  /// Admits a candidate whose process is the member `id` already. If it has raised its epoch on
  /// another connection, it no longer acks the pings for this one.
  bool admit_if_listed(candidate& waiting, member_index id) noexcept;
  void reject_candidate(candidate& waiting, rejection reason);
  /// Rejects the candidate because its address is unusable; `problem` says why.
  void reject_address(candidate& waiting, std::string_view problem);

  /// The most processes that we check concurrently.
  static constexpr std::size_t max_candidates = 1024;

  shared_state& shared_;
  membership& members_;
  const address_rules& addresses_;
  stream_pinger ping_by_stream_;
  std::vector<candidate> candidates_;
  /// A candidate was admitted or rejected since the last collect_decisions().
  bool has_decided_ = false;
};

/// The error message for a process that wants to join under the name that `incumbent` has.
std::string name_in_use_message(const record& incumbent);
rejection cluster_full_rejection(const config& settings);

}  // namespace lifering::swim
