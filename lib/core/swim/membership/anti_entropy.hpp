// Anti-entropy repairs what gossip has missed. Every packet carries a digest of its sender's view
// (its member table). When a peer's digest differs from ours, the two find the members on which
// they differ and exchange only those. For that, members are sorted into buckets by the hash of
// their name, and four datagrams follow:
//
//     we   -> peer   view_compare   a digest of each of our buckets
//     peer -> we     view_summary   a hash of each member in the buckets that differ
//     we   -> peer   view_delta     the entries that the peer lacks, and the names of those we want
//     peer -> we     view_delta     the entries that we wanted, and newer versions of ours
//
// A summary is sent even if nothing differs, and takes a few datagrams at most. Whole views are
// exchanged over TCP if many entries differ, if the datagrams get no response, or while our peers
// reject us.
#pragma once

#include <cstdint>
#include <vector>

#include "swim/membership/admission.hpp"
#include "swim/membership/stream_handler.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// Finds and repairs the differences between our member table and those of our peers.
class anti_entropy {
 public:
  anti_entropy(shared_state& shared, admission& admissions, stream_handler& streams)
      : shared_(shared), admission_(admissions), streams_(streams) {}

  /// A peer's packet carried a digest that differs from ours. `peer_members` is the number of
  /// alive and suspect members in the peer's view.
  /// Evidence: the scenario restart-seeds-meet-first.
  void digest_differs(member_index peer, std::uint64_t peer_members);

  /// A peer's packet carried the same digest as ours.
  void digest_agrees() noexcept { awaited_peer_ = no_member; }

  /// Sends our record and a view_compare to an address that may not know us yet. This is a join by
  /// datagrams, for when TCP is slow or blocked.
  void introduce_to(const endpoint& address, std::uint32_t addressee = 0);
  /// Sends a known member our own record, and starts a comparison of our member lists.
  void introduce_to(member_index peer) {
    introduce_to(shared_.address_of(peer), shared_.addressee_of(peer));
  }

  /// Sends a summary of our view to a newly admitted member that knows few others.
  /// Evidence: the test "a candidate that sent its join request by datagram receives the view once
  /// it is admitted".
  void send_summary_to_new_member(member_index peer, std::uint64_t peer_members);

  /// Queries a random peer for newer information about this failed member. The member may
  /// in fact have left, in which case we should stop trying to reconnect to it. Ordinary
  /// comparisons cannot reveal that, because they cover only alive and suspect members.
  /// Evidence: the test "a force-leave reaches a member that was partitioned at the time".
  void check_tombstone(member_index tombstone);

  /// Responds to a peer's bucket digests with a summary of our members in the buckets that differ.
  void on_compare(member_index peer, std::uint64_t peer_members, const view_compare& received);
  /// Responds to a peer's summary: sends the entries that the peer lacks, and requests those that
  /// we lack.
  void on_summary(member_index peer, const view_summary& received);
  /// Merges the entries that a peer has sent. Responds with the entries that the peer has
  /// requested, and with those of which we have a newer version.
  void on_delta(const classified_sender& sent_by, const view_delta& received);

  /// Retries comparisons that got no response, and periodically compares views with a random peer
  /// even if no differing digest was seen.
  void advance();
  base::time_point next_deadline() const noexcept;

  /// Exchanges whole member tables over TCP. That is expensive, so it does nothing while another
  /// exchange with a peer is running.
  void exchange_whole_views(member_index peer);

 private:
  /// Exchanges views over TCP, and falls back to a comparison by datagrams if TCP fails. Returns
  /// false if too many exchanges or streams are open.
  bool exchange_or_introduce(member_index peer);
  /// The bytes of a datagram that are available for a message body.
  std::size_t body_budget() const;
  void send_compare(member_index peer);
  /// Sends the peer a view_compare, and schedules a retry in case it does not respond.
  /// Evidence: the scenario restart-without-streams.
  void compare_with(member_index peer);
  /// A view_compare with as many digests of our member table's buckets as fit into `bytes`.
  view_compare make_compare(std::size_t bytes) const;
  /// Marks the hash buckets whose digests differ from the peer's. In a large cluster each of the
  /// peer's buckets is split into several smaller ones, so that listing the members of one takes
  /// about half a datagram.
  std::vector<bool> differing_buckets(const view_compare& received) const;
  /// The present members of each hash bucket; empty for the buckets that are not `wanted`.
  std::vector<std::vector<member_index>> members_in(const std::vector<bool>& wanted) const;
  /// Sends the peer these entries of our table, and requests its entries with the name hashes
  /// `wanted`.
  void send_delta(member_index peer, const std::vector<member_index>& entries,
                  const std::vector<std::uint64_t>& wanted);
  /// Counts one more request of a peer. Returns false if we must not respond to it, because the
  /// limits for this probe interval are reached.
  bool take_response_quota();
  /// Whether periodic comparisons are enabled.
  bool is_periodic() const noexcept { return shared_.timing.push_pull_interval.count() > 0; }
  /// The randomized time until the next periodic comparison of views.
  base::duration push_pull_period() noexcept;

  shared_state& shared_;
  admission& admission_;
  stream_handler& streams_;
  /// The earliest time at which a differing digest may start another comparison.
  base::time_point next_compare_ = shared_.now();
  /// When we next compare member lists with a random peer, even if no difference was seen.
  base::time_point next_push_pull_ = shared_.now() + push_pull_period();
  member_index awaited_peer_ =
      no_member;  ///< The peer that has not responded to our view_compare yet.
  base::time_point retry_at_{};
  unsigned tries_ = 0;  ///< How many view_compare messages have had no response so far.
  /// The end of the period for which `entries_scanned_` and `responses_sent_` count our work for
  /// peers.
  base::time_point quota_period_end_{};
  std::size_t entries_scanned_ = 0;  ///< Member table entries scanned for peers in this period.
  unsigned responses_sent_ = 0;  ///< Requests of peers that we have responded to in this period.

  /// The most view_compare messages that an unresponsive peer gets before we try TCP.
  static constexpr unsigned max_tries = 3;
  /// The most datagrams that one view_summary or view_delta is split into.
  static constexpr std::size_t max_datagrams = 8;
  // Limits on the work that peers can cause in one probe interval: the number of requests that we
  // respond to, and the number of table entries that we scan to do so.
  static constexpr unsigned max_responses = 480;
  static constexpr std::size_t max_entries_scanned = std::size_t{256} * 1024;
};

}  // namespace lifering::swim
