// A *cache group* is the set of cache nodes that agree on one view of their members, and that grant
// each other leases by majority. Gossip's failure reports differ between members and can be
// revoked. The group turns them into removals that are final and that all nodes agree on.
//
// This class exchanges the reports by which nodes learn each other's views. It connects the modules
// that hold the rules: `route_table`, `group_view`, `lease`, `failure_detector`, `bootstrapper`,
// `admission` and `split_brain`.
#pragma once

#include <functional>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "cache/group/admission.hpp"
#include "cache/group/bootstrapper.hpp"
#include "cache/group/split_brain.hpp"

namespace lifering::cache_detail {

/// The shard assignments that a node sends along with its view; see replicator::to_report().
struct reported_assignments {
  std::vector<assignment> always;  ///< Sent with every report of the view.
  std::vector<assignment> once;    ///< Sent only with the first report on each connection.
};

class cache_group {
 public:
  /// Computes the assignments for a report. It is called only if a report is due.
  using assignment_source = std::function<reported_assignments()>;

  cache_group(machine_context& context, node_record self);
  cache_group(const cache_group&) = delete;
  cache_group& operator=(const cache_group&) = delete;

  // Inputs.

  /// Takes gossip's current state. A node that is leaving has no weight, whatever gossip says.
  void observe(const gossip_view& gossip, bool leaving);
  /// The module that decides when to found a group. It matters only while we belong to none.
  bootstrapper& bootstrap() { return bootstrapper_; }
  const bootstrapper& bootstrap() const { return bootstrapper_; }
  /// Requests a lease at the next flush(), and keeps renewing it for two lease periods.
  void need_lease() { lease_.need(); }
  /// We have dialed one of addresses(), and the node with this id has answered.
  void connected(node_id to);
  void disconnected(node_id to) { routes_.disconnected(to); }
  /// The host refused a connection attempt that began at `dialed`.
  void refused(const std::string& address, instant dialed);
  /// We have dialed a node with an incompatible version or setting. `is_certain` says whether that
  /// node is known to belong to a group.
  void met_incompatible_group(std::string difference, bool is_certain);

  /// Merges a report into our view. Returns false if its sender is not in this group, and then the
  /// caller must ignore the report's assignments.
  bool merge(node_id from, const report& peer_report);
  /// Handles pings, pongs and acks. Returns true for any other message that the caller must now
  /// process, and false for a duplicate or a message from a non-member. Reports go to merge()
  /// instead.
  bool accept(node_id from, const message& incoming);
  /// Handles a message that travels through a third node. Returns true if it is meant for this
  /// node.
  bool on_relayed(node_id via, const relayed& envelope) {
    return routes_.on_relayed(via, envelope);
  }
  /// Notes that the group has entries, so that it wins a split brain against an empty group.
  void note_write();

  /// Notes that this process was paused for the time `stall`. We couldn't read answers meanwhile,
  /// so that time is not counted towards the peers' timeouts.
  void discount_stall(duration stall);
  /// Does the work that is due: removes failed nodes, marks removed nodes as fenced once their
  /// leases have ended, and bootstraps a group. Returns true if all members have just agreed on a
  /// new view.
  bool advance();
  /// Sends the reports, pings and acks that are due.
  void flush(const assignment_source& source);
  /// Tells all peers that this node has left.
  void announce_leave(const reported_assignments& assignments);

  // Sending.

  /// Sends reliably, and returns the sequence number. A removed peer never acknowledges it.
  std::uint64_t send(node_id to, payload body) { return routes_.send(to, std::move(body)); }
  /// Pings a peer that a request is waiting for, unless we have just heard from it.
  void ping_if_quiet(node_id id);
  /// The channel to a member other than ourselves, or null.
  const channel* channel_to(node_id id) const;

  // Queries.

  node_id self() const { return view_.self(); }
  const view& current() const { return view_.current(); }
  bool contains(node_id id) const { return view_.contains(id); }
  /// Whether all members have confirmed the current view, and no removed node can still serve.
  bool settled() const { return view_.settled(); }
  /// Whether every node that gossip lists is in the view, or has had enough time to enter it.
  bool includes_all_nodes() const;
  /// Whether this node was removed, or its group has lost a split brain. It must then start empty,
  /// with a new id.
  bool must_rejoin() const { return must_rejoin_; }
  /// Set if our group has lost a split brain: the last round (version) of our view before the
  /// split. The winning group may lack the writes that we made in later rounds.
  std::optional<std::uint32_t> last_common_round() const { return last_common_round_; }
  bool was_removed(node_id id) const { return view_.was_removed(id); }
  /// Whether we have needed a lease for that long without getting one.
  bool lacks_lease_for(duration time) const { return failures_.lacks_lease_for(time); }
  bool has_lease() const { return lease_.is_held(); }
  /// Whether we have a lease, or have only let it lapse because no request needed it.
  bool can_serve() const { return lease_.can_serve(); }
  instant lease_until() const { return lease_.until(); }
  /// Whether requests should give up waiting for our lease. As a side effect, it requests the
  /// lease.
  bool lease_is_overdue() { return lease_.is_overdue(); }
  /// Whether the node has left a ping unanswered for `peer_timeout`. For a removed node, whether
  /// the takeover of its shards will take longer than a round trip.
  bool silent(node_id id) const;
  /// Whether the node doesn't answer pings, or answers them but acknowledges no other messages.
  /// Requests give up on such a node instead of waiting for their deadline.
  bool unresponsive(node_id id) const;
  /// The names of the members that gossip lists, but that have been unresponsive for a while.
  std::vector<std::string> unresponsive_names() const;
  /// Whether so much that we sent to the node is unacknowledged that further requests must wait.
  bool congested(node_id id) const;
  /// How long a ping takes to a member other than ourselves, and back.
  duration round_trip(node_id id) const { return peers_.at(id).round_trip; }
  bool all_acknowledged() const;
  /// The addresses to which connections are needed.
  std::set<std::string> addresses() const;
  instant next_deadline() const;

 private:
  void update_own_record(node_record next);
  void set_seniority(const view& peer_view);
  bool defers_admission(node_id from, const report& peer_report);
  /// Handles a report from the other side of a split brain, and decides whether we must rejoin.
  void meet_other_group(node_id from, const report& peer_report);
  void view_changed(std::uint32_t round_min = 0);
  void schedule_reports();
  /// When a node of a large group sends its changed view to all peers itself.
  instant report_to_all_at() const;
  void send_report(node_id to, const reported_assignments& assignments);

  machine_context& context_;
  peer_map peers_;
  discovery gossip_;
  route_table routes_;
  group_view view_;
  lease lease_{context_, peers_, routes_, view_};
  failure_detector failures_{context_, peers_, gossip_, view_, lease_};
  bootstrapper bootstrapper_{context_, gossip_, routes_, view_};
  admission admission_{context_, routes_, view_};
  split_brain split_brain_{context_, peers_, routes_, view_, lease_, failures_};

  /// The time of the last change that has not been reported to all peers.
  std::optional<instant> unreported_change_at_;
  bool has_entries_ = false;
  bool must_rejoin_ = false;
  /// After a lost split brain, the last round (version) of our view before the split.
  std::optional<std::uint32_t> last_common_round_;
};

}  // namespace lifering::cache_detail
