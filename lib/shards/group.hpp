// Turns gossip's opinions about members into fail-stop behaviour that all nodes agree on.
//
// Views merge as a two-phase set: a session joins once and is expelled once. A view is *settled*
// when each of its members has reported it and every expelled session is fenced. This is the flush
// of virtual synchrony (Birman and Joseph 1987). Only a majority fences, by dynamic voting (Yeger
// Lotem, Keidar and Dolev 1997), and only after the leases that it granted have run out.
#pragma once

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

  // Inputs.

  /// The addresses of the other nodes that gossip takes for present.
  void discover(std::set<std::string> addresses) { discovered_ = std::move(addresses); }
  void update_self(const std::string& address, std::uint32_t weight, bool leaving);
  /// Lets this node found a group if none of the discovered nodes belongs to one.
  void allow_founding() { may_found_ = true; }
  void connected(session_id to);
  void disconnected(session_id to);
  /// The host refused a connection attempt that began at `dialed`.
  void refused(const std::string& address, instant dialed);

  /// Merges a report. False if its sender is not of this group, so that the rest must be ignored.
  bool merge(session_id from, const report& theirs);
  /// Handles any other message. True if it is for the layers above.
  bool accept(session_id from, const message& incoming);

  /// This process didn't run for that long, which doesn't count as its peers' silence.
  void forgive_stall(duration stall);
  /// Pings, expels, fences and founds. True if a new view has settled.
  bool advance();
  /// Sends the reports and acks that are due.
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
  /// Every discovered node is a member.
  bool knows_all() const;
  /// This session was expelled, or its group has lost against another. It must start anew.
  bool ousted() const { return ousted_; }
  bool has_lease() const { return shared_.now < lease_until_; }
  /// No lease can be expected, since too many peers are silent.
  bool cut_off() const;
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
    view reported{};
    bool has_table = false;  ///< It has had all assignments on the current connection.
    std::optional<instant> refused_at{};
    bool rival = false;
  };

  bool is_rival(session_id from, const report& theirs) const;
  bool outranks(session_id from, const report& theirs) const;
  void admit(const participant& newcomer);
  void expel(tombstone gone);
  void view_changed(std::uint32_t round_min = 0);
  void send_ping(session_id id, peer& other);
  void send_report(session_id to, const std::vector<assignment>& table);
  void expel_failed();
  void secede_if_stuck();
  void fence();
  void found();
  void update_lease();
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
  std::set<std::string> discovered_;
  std::set<session_id> connections_;
  std::set<session_id> reports_due_;

  /// The members of our last settled view and of each view since, any of which may have settled
  /// elsewhere. A majority is one in all of them. Empty until a view has settled here.
  std::set<session_list> electorates_;
  std::optional<std::uint32_t> settled_round_;
  bool agreed_ = true;  ///< Every member has reported `view_`.
  std::optional<instant> fence_at_;
  std::optional<instant> stuck_since_;
  instant lease_until_{};
  instant unchallenged_until_{};  ///< Nobody can have fenced us before.
  std::set<session_id> ended_during_lease_;
  bool may_found_ = false;
  bool ousted_ = false;
};

}  // namespace lifering::shards::detail
