// The route to each other cache node. It is a connection that we have dialed, or else a third
// member, the *relay*.
//
// Invariant: a route delivers in order. When it may have lost a message, the sender learns of that
// and closes the peer's channel, which retransmits on the next route. This also holds with a relay,
// because a route has at most one relay, which uses only its direct connection and tells all
// senders when that connection breaks.
#pragma once

#include <map>

#include "cache/group/discovery.hpp"
#include "cache/group/peer.hpp"

namespace lifering::cache_detail {

/// Knows how each other cache node can be reached, directly or through a relaying member, and sends
/// messages that way.
class route_table {
 public:
  /// A route that is open at the moment, to a member or to any other node.
  struct open_route {
    bool report_due = true;  ///< Our view must be sent to the node at the next flush.
    /// Our next report requests the other node's view again. We may have ignored its earlier
    /// reports, which we accept only from members and from nodes that we can reach.
    bool wants_reply = true;
  };

  route_table(machine_context& context, node_id self, peer_map& peers)
      : context_(context), self_(self), peers_(peers) {}

  void connected(node_id to);
  void disconnected(node_id to);
  /// Closes the routes that depend on a peer which has just been removed from the map of peers.
  void on_removed(node_id id, const peer_state& removed);
  /// Handles a `relayed` message that came from `via`. Returns true if its content is for this
  /// node. Otherwise it forwards the message, or closes the route that the relay reports as broken.
  bool on_relayed(node_id via, const relayed& envelope);
  /// For each peer that is alive according to gossip but that we can't connect to, picks another
  /// member to relay our messages. Each new attempt picks the next member.
  void choose_relays(const discovery& gossip);

  /// Sends a message once, without retransmission. The route must be open.
  void transmit(node_id to, const message& outgoing);
  /// Sends a message that is retransmitted until it is acknowledged, and returns its sequence
  /// number. If `to` is not a member, the message is dropped. A removed peer never acknowledges it.
  std::uint64_t send(node_id to, payload body);
  /// Makes the next cache_group::flush() send our view to that node, if we can reach it.
  void schedule_report(node_id to);
  /// Like schedule_report(), and requests the other node's report in return.
  void request_report(node_id from);

  /// Whether we have an open route to the node, directly or through a relay.
  bool reaches(node_id id) const { return open_.contains(id); }
  /// The routes that are open, by the node at their other end.
  std::map<node_id, open_route>& open() { return open_; }

 private:
  void stop_relaying_through(node_id relay);
  /// Whether the peer can pass our messages on to others: we reach it directly, and it responds.
  bool can_relay(const peer_state& peer) const;

  machine_context& context_;
  const node_id self_;
  peer_map& peers_;
  std::map<node_id, open_route> open_;  ///< The open routes, by the node at their other end.
};

}  // namespace lifering::cache_detail
