// The way to each other node: a connection that we have dialed, or else a third member, the relay.
//
// Invariant: a route delivers in order, and when it may have lost a message, the sender learns of
// it and closes the peer's channel, which retransmits on the next route. That holds for a relay
// because a route has one relay at most, which uses only its direct connection, and which tells all
// its clients when that breaks.
#pragma once

#include <map>

#include "cache/group/discovery.hpp"
#include "cache/group/peer.hpp"

namespace lifering::cache_detail {

class routes {
 public:
  /// A route that is open at the moment, to a member or to any other node.
  struct open_route {
    bool report_due = true;
    bool wants_reply = true;  ///< The other node may have been ignored, and must report again.
  };

  routes(context& shared, session_id self, peer_map& peers)
      : shared_(shared), self_(self), peers_(peers) {}

  void connected(session_id to);
  void disconnected(session_id to);
  /// Ends the routes that depend on a peer which has been taken out of the map.
  void on_removed(session_id id, const peer& gone);
  /// Forwards an envelope that a member has sent, or takes note of a relay's failure. True if the
  /// envelope holds a message for us.
  bool on_relayed(session_id via, const relayed& envelope);
  /// For each peer that gossip reaches but we don't, tries the other members in turn as its relay.
  void choose_relays(const discovery& gossip);

  /// Sends without a guarantee. The route must be open.
  void transmit(session_id to, const message& what);
  /// Sends reliably, and returns the sequence number. A removed peer never acknowledges it.
  std::uint64_t send(session_id to, payload body);
  /// Has our report sent with the next flush, if there is a route.
  void schedule_report(session_id to);
  /// The same, with the request that the other node answers with its own.
  void ask_for_report(session_id from);

  bool reaches(session_id id) const { return open_.contains(id); }
  std::map<session_id, open_route>& open() { return open_; }

 private:
  void stop_relaying_through(session_id relay);
  bool can_relay(const peer& other) const;

  context& shared_;
  const session_id self_;
  peer_map& peers_;
  std::map<session_id, open_route> open_;
};

}  // namespace lifering::cache_detail
