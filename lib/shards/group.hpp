// Decides which nodes take part and whether this one may serve. Gossip only gives opinions, which
// differ between members. The group turns them into failures that are final and agreed by all.
//
// A session joins the view once and is expelled once, so views merge as a two-phase set. An
// expelled session is *fenced* when it can no longer serve: a majority has stopped granting it
// leases, and the last of those has run out. The majority is counted by dynamic voting (Yeger
// Lotem, Keidar and Dolev 1997). A view is *settled* when each of its members has reported it and
// every expelled session is fenced. This is the flush of virtual synchrony (Birman and Joseph
// 1987).
//
// If every node pinged every other, the traffic would grow with the square of their number. So only
// a small group does that. In a large one, a node that needs no lease *rests*: it lets its lease
// run out, and only checks on one peer in each lease period. A node that needs a lease *borrows* it
// from the oldest node, the *lender*, which alone pings all. That is safe because a borrower can be
// fenced only if the lender agrees, and thus stops lending, or if the lender is fenced too, which
// outlasts whatever it has lent. A node whose loan runs low pings all others itself.
//
// Two groups that have served independently are *rivals*. When they meet, the nodes of one are
// *ousted*: they drop their entries and join the other as new sessions.
#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "shards/channel.hpp"
#include "shards/message.hpp"

namespace lifering::shards::detail {

/// The resolution of timeouts while anything is under way.
inline constexpr duration tick = std::chrono::milliseconds{10};

class group {
 public:
  group(context& shared, participant self);
  group(const group&) = delete;
  group& operator=(const group&) = delete;

  // Inputs.

  /// The addresses of the other nodes that gossip takes for present.
  void discover(const std::set<std::string>& addresses);
  void update_self(const std::string& address, std::uint32_t weight, bool leaving);
  void update_claims(const node_claims& claims);
  /// Lets this node found a group if none of the discovered nodes belongs to one.
  void allow_founding(bool allowed = true) { may_found_ = allowed; }
  /// Gets a lease with the next flush(), and renews it for a while.
  void need_lease() { lease_needed_until_ = shared_.now + 2 * shared_.settings.lease; }
  /// We have dialed one of addresses(), and that session has answered.
  void connected(session_id to);
  void disconnected(session_id to);
  /// The host refused a connection attempt that began at `dialed`.
  void refused(const std::string& address, instant dialed);

  /// Merges a report. False if its sender is not of this group, so that the rest must be ignored.
  bool merge(session_id from, const report& theirs);
  /// Handles any other message. True if it is for the layers above.
  bool accept(session_id from, const message& incoming);
  /// Forwards an envelope that a member has sent, or takes note of a relay's failure. True if the
  /// envelope holds a message for us.
  bool on_relayed(session_id via, const relayed& envelope);
  /// The group has entries from now on, so it wins against a rival that has none.
  void note_write();

  /// This process didn't run for that long, which doesn't count as its peers' silence.
  void forgive_stall(duration stall);
  /// Expels, fences and founds. True if a new view has settled.
  bool advance();
  /// Sends the reports, pings and acks that are due.
  void flush(const std::vector<assignment>& table);
  /// Tells all peers that this session has ended.
  void announce_leave(const std::vector<assignment>& table);

  // Sending.

  /// Sends reliably, and returns the sequence number. An expelled peer never acknowledges it.
  std::uint64_t send(session_id to, payload body);
  /// Pings a peer for which something waits, unless it was heard just now.
  void watch(session_id id);
  /// The channel to a member other than ourselves, or null.
  const channel* channel_to(session_id id) const;

  // Queries.

  session_id self() const { return self_.id; }
  const view& current() const { return view_; }
  bool contains(session_id id) const { return id == self() || peers_.contains(id); }
  bool settled() const { return settled_round_ == view_.round && view_.origin != 0; }
  /// Every discovered node is a member, or has had time enough to become one.
  bool knows_all() const;
  /// This session was expelled, or its group has lost against another. It must start anew.
  bool ousted() const { return ousted_; }
  /// We were ousted by a group from which we had seceded, so it lacks our writes since then.
  bool lost_secession() const { return lost_secession_; }
  bool has_lease() const { return shared_.now < lease_until_; }
  /// We have a lease, or have none only because we have been resting.
  bool can_serve() const { return has_lease() || shared_.now < lease_presumed_until_; }
  /// The end of the lease. It is instant::max() in a group of one.
  instant lease_until() const { return lease_until_; }
  /// For a request that needs a lease: true if we have none, and either most peers are silent or
  /// requests have been asking for `peer_timeout`.
  bool lease_is_overdue();
  /// Whether waiting for that session is pointless for now.
  bool silent(session_id id) const;
  bool congested(session_id id) const;
  bool all_acknowledged() const;
  /// The addresses to which connections are needed.
  std::set<std::string> addresses() const;
  instant next_deadline() const;

 private:
  struct peer {
    channel link;
    std::string address;
    instant added;
    instant heard;
    std::optional<instant> pinged{};
    std::optional<instant> awaited_since{};  ///< The first ping since it was last heard.
    std::optional<pong> last_pong{};         ///< Repeated on each new connection.
    instant lease_until{};
    bool awaits_loan = false;  ///< It has asked to borrow our lease when we had too little left.
    view reported{};
    bool reported_fully = false;  ///< That view came with the assignments.
    bool agrees = false;          ///< It has fully reported the view that we have.
    bool has_table = false;       ///< It has had all assignments on the current connection.
    std::optional<instant> refused_at{};
    instant announced{};  ///< When gossip last listed it. Kept only while we have no lease.

    session_id relay = 0;  ///< The member through which we send to it, or 0 for none.
    session_id last_relay = 0;
    bool route_has_answered = false;  ///< A pong has come since the present route was opened.
    instant relay_at{};               ///< When to try a relay if there is still no connection.
    std::set<session_id> clients{};   ///< Members whose messages we have forwarded to it.
  };

  bool is_rival(session_id from, const report& theirs) const;
  bool yields_to_other_origin(const report& theirs) const;
  bool yields_to_other_part(session_id from, const report& theirs) const;
  void meet_rival(session_id from, const report& theirs);
  void admit(const participant& newcomer);
  void expel(tombstone gone);
  void view_changed(std::uint32_t round_min = 0);
  void transmit(session_id to, const message& what);
  void stop_relaying_through(session_id relay);
  void choose_relays();
  bool can_relay(const peer& other) const;
  void announce();
  instant report_to_all_at() const;
  void rest_or_wake();
  void expect_loan();
  void send_pings();
  void send_pong(session_id id, peer& other);
  void send_ping(session_id id, peer& other);
  void send_report(session_id to, const std::vector<assignment>& table);
  void expel_failed();
  void secede_if_stuck();
  void fence();
  void found();
  void update_lease();
  bool is_small() const { return view_.members.size() <= shared_.small_group_max; }
  bool rests() const { return lease_presumed_until_ == instant::max(); }
  bool has_rested() const { return can_serve() && !has_lease(); }
  session_id lender() const { return view_.members.front().id; }
  duration ping_interval() const;
  bool cut_off() const;
  bool stuck_for(duration time) const;
  duration reconnect_time() const;
  bool knows_all_within(duration patience) const;
  bool is_fenced(session_id id) const;
  bool expelled_may_serve() const;
  bool all_fenced() const { return unfenced_ == 0; }
  bool silent_for(const peer& other, duration time) const;
  session_list member_ids() const;
  template <class Supports>
  bool has_majority(Supports supports) const;

  context& shared_;
  participant self_;
  view view_;
  std::map<session_id, peer> peers_;  ///< The other members of `view_`.
  std::map<session_id, tombstone> tombstones_;
  std::size_t unfenced_ = 0;
  std::map<std::string, instant> discovered_;  ///< Addresses, and since when gossip lists each.
  std::set<session_id> connections_;           ///< Direct or through a relay.
  std::set<session_id> reports_due_;
  std::optional<instant> announced_at_;  ///< The last change that not all peers have been told of.
  std::set<session_id> replies_wanted_;  ///< Connections on which we haven't reported yet.
  std::set<session_id> rivals_;
  instant next_rival_report_{};

  /// The members of our last settled view, and of each later view. Any of those may have settled
  /// at another node, so we need a majority in each. Empty until a view has settled here.
  std::set<session_list> electorates_;
  std::optional<std::uint32_t> settled_round_;
  bool agreed_ = true;  ///< Every member has reported `view_`.
  std::optional<instant> fence_at_;
  std::optional<instant> stuck_since_;  ///< Since when we have had no lease.
  std::optional<instant> lease_wanted_since_;
  instant no_expulsion_until_{};
  instant lease_until_{};  ///< The later of the next two.
  instant voted_until_{};  ///< The end of the lease that a majority has granted to ourselves.
  instant borrowed_until_{};
  instant needs_all_votes_until_{};  ///< Until then, a majority is not enough for a lease.
  bool has_new_votes_ = false;       ///< Pongs have arrived since `voted_until_` was computed.
  instant lease_needed_until_{};
  /// instant::max() while we rest. After waking, the time by which we should have a lease again.
  instant lease_presumed_until_{};
  instant lender_trusted_until_{};  ///< After waking, we wait this long for the first loan.
  session_id last_checked_ = 0;     ///< A large group's nodes check on their peers in turn.
  instant next_check_{};
  instant next_ping_{};
  instant unchallenged_until_{};  ///< Until then, nobody can have fenced us.
  std::set<session_id> ended_during_lease_;
  bool may_found_ = false;
  bool written_ = false;
  bool ousted_ = false;
  bool lost_secession_ = false;
};

}  // namespace lifering::shards::detail
