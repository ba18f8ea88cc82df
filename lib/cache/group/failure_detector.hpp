// Decides to remove a member of the view, based on gossip, unanswered pings and refused
// connections.
//
// Safety doesn't depend on these decisions being right, since a removed node is fenced before any
// node takes over its shards. There are two exceptions, which the public headers name as limits: a
// refused connection is taken as proof that the process is gone, and a minority serves without a
// quorum after `partition_timeout`.
//
// Invariant: an outage in which no node has a majority removes no live node, unless gossip reports
// that node as failed for `partition_timeout`. Silence counts only after we have had a lease for a
// while.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cache/group/discovery.hpp"
#include "cache/group/lease.hpp"

namespace lifering::cache_detail {

class failure_detector {
 public:
  failure_detector(machine_context& context, peer_map& peers, const discovery& gossip,
                   const group_view& membership, lease& own_lease)
      : context_(context), peers_(peers), gossip_(gossip), view_(membership), lease_(own_lease) {}

  /// The host refused a connection attempt that began at `dialed`.
  void refused(const std::string& address, instant dialed);
  /// Notes that this process was paused for the time `stall`. We couldn't read answers meanwhile,
  /// so that time is not counted towards the peers' timeouts.
  void discount_stall(duration stall);

  /// Returns tombstones for the members that must be removed now.
  std::vector<tombstone> failed();
  /// After `partition_timeout` without a lease, we give up on the majority and serve as a minority.
  /// Returns the unreachable nodes that must be dropped for that, or an empty list until then.
  node_list nodes_to_abandon();

  /// Whether we have needed a lease for that long without getting one.
  bool lacks_lease_for(duration time) const {
    return !lease_.is_held() && leaseless_since_ && context_.now >= *leaseless_since_ + time;
  }
  instant next_deadline() const;

 private:
  bool hears_majority();

  machine_context& context_;
  peer_map& peers_;
  const discovery& gossip_;
  const group_view& view_;
  lease& lease_;
  /// Since when we have needed a lease without getting one.
  std::optional<instant> leaseless_since_;
  instant no_removal_until_{};
  /// The last time at which we were a new node and still waited for some member to confirm our
  /// view.
  instant newcomer_waited_at_{};
};

}  // namespace lifering::cache_detail
