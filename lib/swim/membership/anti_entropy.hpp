// Anti-entropy repairs what gossip has missed. Every packet carries a digest of its sender's view
// (its member table). When a peer's digest differs from ours, the two find the members on which
// they differ and exchange only those. For that, members are sorted into buckets by the hash of
// their name, and four datagrams follow:
//
//     we   -> peer   view_compare   a digest of each of our buckets
//     peer -> we     view_summary   a hash of each member in the buckets that differ
//     we   -> peer   view_delta     the rows that the peer lacks, and the names whose rows we want
//     peer -> we     view_delta     the rows that we wanted, and newer versions of ours
//
// A summary is sent even if nothing differs, and takes a few datagrams at most. Whole views are
// exchanged over TCP only if many rows differ, or if the datagrams get no answer.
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
  void digest_differs(row_id peer, std::uint64_t peer_members);

  /// A peer's packet carried the same digest as ours.
  void digest_agrees() noexcept { awaited_peer_ = no_row; }

  /// Sends our record and a view_compare to an address that may not know us yet. This is a join by
  /// datagrams, for when TCP is slow or blocked.
  void introduce_to(const endpoint& address, std::uint32_t addressee = 0);
  /// Sends a known member our own record, and starts a comparison of our member lists.
  void introduce_to(row_id peer) {
    introduce_to(shared_.address_of(peer), shared_.addressee_of(peer));
  }

  /// Sends a summary of our view to a newly admitted member that knows few others.
  /// Evidence: the test "a candidate that asked by datagram gets our view once it is admitted".
  void send_summary_to_new_member(row_id peer, std::uint64_t peer_members);

  /// Asks a random peer whether it has newer information about this failed member. The member may
  /// in fact have left, in which case we should stop trying to reconnect to it. Ordinary
  /// comparisons cannot reveal that, because they cover only alive and suspect members.
  /// Evidence: the test "the force-leave of a suspect reaches every member".
  void check_tombstone(row_id tombstone);

  /// Answers a peer's bucket digests with a summary of our members in the buckets that differ.
  void on_compare(row_id peer, std::uint64_t peer_members, const view_compare& received);
  /// Answers a peer's summary: sends the rows that the peer lacks, and asks for those that we lack.
  void on_summary(row_id peer, const view_summary& received);
  /// Merges the rows that a peer has sent. Answers with the rows that the peer has asked for, and
  /// with those of which we have a newer version.
  void on_delta(const judged_sender& sent_by, const view_delta& received);

  /// Repeats unanswered comparisons, and periodically compares views with a random peer even if no
  /// differing digest was seen.
  void advance();
  base::time_point next_deadline() const noexcept;

  /// Exchanges whole member tables over TCP. That is expensive, so it does nothing while another
  /// exchange is running.
  void exchange_whole_views(row_id peer);

 private:
  /// Exchanges views over TCP, and falls back to a comparison by datagrams if TCP fails. Returns
  /// false if too many exchanges or streams are open.
  bool exchange_or_introduce(row_id peer);
  /// The bytes of a datagram that are available for a message body.
  std::size_t body_budget() const;
  void send_compare(row_id peer);
  /// Sends the peer a view_compare, and schedules a retry in case it does not answer.
  /// Evidence: the test "without TCP, a member that lacks most of the view still learns it soon".
  void compare_with(row_id peer);
  /// A view_compare with as many digests of our member table's buckets as fit into `bytes`.
  view_compare make_compare(std::size_t bytes) const;
  /// Marks the hash buckets whose digests differ from the peer's. In a large cluster each of the
  /// peer's buckets is split into several smaller ones, so that listing the members of one takes
  /// about half a datagram.
  std::vector<bool> differing_buckets(const view_compare& received) const;
  /// The present members of each hash bucket; empty for the buckets that are not `wanted`.
  std::vector<std::vector<row_id>> members_in(const std::vector<bool>& wanted) const;
  /// Sends the peer these rows of our table, and asks for its rows with the name hashes `wanted`.
  void send_delta(row_id peer, const std::vector<row_id>& rows,
                  const std::vector<std::uint64_t>& wanted);
  /// Counts one more request of a peer. Returns false if we must not answer it, because the limits
  /// for this probe interval are reached.
  bool take_answer_quota();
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
  row_id awaited_peer_ = no_row;  ///< The peer that has not answered our view_compare yet.
  base::time_point retry_at_{};
  unsigned tries_ = 0;  ///< How many view_compare messages we have sent to `awaited_peer_`.
  /// The end of the period for which `rows_scanned_` and `answers_given_` count our work for peers.
  base::time_point quota_period_end_{};
  std::size_t rows_scanned_ = 0;  ///< Member table rows scanned for peers in this period.
  unsigned answers_given_ = 0;    ///< Requests of peers that we have answered in this period.

  /// The most view_compare messages that a silent peer gets before we try TCP.
  static constexpr unsigned max_tries = 3;
  /// The most datagrams that one view_summary or view_delta is split into.
  static constexpr std::size_t max_datagrams = 8;
  // Limits on the work that peers can cause in one probe interval: the number of requests that we
  // answer, and the number of table rows that we scan to do so.
  static constexpr unsigned max_answers = 480;
  static constexpr std::size_t max_rows_scanned = std::size_t{256} * 1024;
};

}  // namespace lifering::swim
