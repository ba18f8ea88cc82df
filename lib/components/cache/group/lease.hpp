// This node's right to serve, and the pings that renew it.
//
// Invariant: the lease ends before any node can have fenced us. A pong is a vote that counts from
// when its ping was sent, which is before the voter can have removed us. The lease lasts as long as
// the votes of a majority do, and any majority that fences us includes one of those voters. Each
// node has its own lease period, which the others read in its record.
//
// If every node pinged every other, the traffic would grow with the square of their number. So only
// a small group does that. In a large group, a node that needs no lease is *idle*. A node that
// needs one gets a *delegated lease* from the oldest node, the *lease delegate*, which collects the
// votes for all. That keeps the invariant: a node with a delegated lease can be fenced only if the
// delegate agrees and so stops renewing it, or if the delegate is fenced too, which takes longer
// than every lease that it has delegated.
#pragma once

#include <cstdint>
#include <optional>

#include "cache/group/group_view.hpp"

namespace lifering::cache_detail {

/// This node's time-limited permission to serve, which a majority of the group grants and renews by
/// responding to its pings.
class lease {
 public:
  lease(machine_context& context, peer_map& peers, route_table& routes,
        const group_view& membership)
      : context_(context), peers_(peers), routes_(routes), view_(membership) {}

  /// Requests a lease with the next pings, and keeps renewing it for two lease periods.
  void need() { needed_until_ = context_.now + 2 * context_.settings.lease; }
  void on_ping(node_id from, peer_state& sender, const ping& received);
  void on_pong(peer_state& sender, const pong& received);
  /// A peer's channel has been opened. Resends our last pong and ping, which may have been lost.
  void on_route_opened(node_id id, peer_state& peer);
  /// Immediately requests a share of the lease of the oldest node (the lease delegate). If it
  /// doesn't respond within a moment, we ping all peers for their votes instead.
  void request_delegation();
  /// Recomputes the end of our lease from the peers' votes. Call it whenever the set of voters has
  /// changed, or a removed node has been fenced and so has lost its vote.
  void count_votes();
  /// Restarts the timeout of poll_timeout(), because we have just been admitted to a group.
  void restart_wait() { awaited_since_.reset(); }
  /// Extends the running timeouts, because this process was paused for the time `stall`.
  void discount_stall(duration stall);
  /// Extends the lease by the votes that have arrived since the last call.
  void advance();
  /// Stops renewing the lease if nothing needs it, or resumes renewing it.
  void update_idle_state();
  void send_pings();
  /// Pings a peer that a request is waiting for, unless we have just heard from it.
  void ping_if_quiet(node_id id, peer_state& peer);
  /// Ends our lease immediately, because this node has left the group.
  void give_up();

  bool is_held() const { return context_.now < until(); }
  /// The end of the lease. It is instant::max() if our own vote is a majority.
  instant until() const { return until_; }
  /// Whether we have a lease or can expect one on demand. The latter is so while we have let the
  /// lease lapse because no request needed it, and for one lease period after we request it again.
  bool can_serve() const { return is_held() || is_idle_ || context_.now < expected_by_; }
  /// Whether we have stopped renewing the lease because nothing needs it.
  bool is_idle() const { return is_idle_; }
  /// Whether so many peers are unresponsive that no lease can be expected.
  bool majority_is_unreachable() const;
  /// Requests a lease on behalf of a waiting request, and starts timing the wait. Returns true if
  /// the request should fail instead: we have no lease, and either most peers don't respond or the
  /// wait has lasted `peer_timeout`.
  bool poll_timeout();
  /// Whether the group is small enough for every node to ping all others all the time.
  bool group_is_small() const { return peers_.size() < context_.max_small_group; }
  /// The node that collects the votes in a large group, and shares its lease with the others.
  node_id delegate() const { return view_.oldest(); }
  instant next_ping() const { return next_ping_; }

 private:
  /// Decides which peers we ping. A peer that owes us a pong is pinged in every state.
  enum class state : std::uint8_t {
    /// Pings all peers for their votes. The oldest node and the nodes of a small group always do.
    voting,
    /// Shares the oldest node's lease, or has just requested a share. Pings that node, and one
    /// other peer in each lease period.
    delegated,
    /// Pings one peer in each lease period. We need no lease, or can't have one yet.
    idle
  };

  state current_state() const;
  /// Until this time we rely on the oldest node to share its lease with us. Afterwards we ping all
  /// peers for their votes.
  instant trusts_delegate_until() const {
    return std::max(delegated_until_ - context_.ping_interval(), delegate_reply_by_);
  }
  void send_ping(node_id id, peer_state& peer);
  void send_pong(node_id id, peer_state& peer);

  machine_context& context_;
  peer_map& peers_;
  route_table& routes_;
  const group_view& view_;

  /// The later of `voted_until_` and `delegated_until_`, when the votes were last counted.
  instant until_{};
  /// The end of the lease that a majority has granted us directly.
  instant voted_until_{};
  instant delegated_until_{};   ///< The end of the lease that the oldest node has shared with us.
  bool has_new_votes_ = false;  ///< Pongs have arrived since `voted_until_` was computed.
  /// Until then, our lease needs the votes of all peers, not only of a majority.
  instant needs_all_votes_until_{};

  instant needed_until_{};  ///< We keep renewing the lease until then.
  /// Since when requests have been waiting for a lease.
  std::optional<instant> awaited_since_;
  bool is_idle_ = false;  ///< We have stopped renewing the lease because nothing needs it.
  /// Until then we wait for the oldest node to share its lease, before we ping all peers.
  instant delegate_reply_by_{};
  /// After an idle period, the time by which we should have a lease again.
  instant expected_by_{};

  /// A node that doesn't ping all peers still pings one in each lease period, in rotation, to
  /// detect failures. This is the peer that it pinged last.
  node_id last_probed_ = 0;
  instant next_probe_{};  ///< When the next peer in that rotation is pinged.
  instant next_ping_{};
};

}  // namespace lifering::cache_detail
