// Decides to remove a member of the view, based on gossip, ping timeouts and closed
// ports.
//
// A wrong removal never lets two owners serve one shard, since no node takes over a removed node's
// shards until that node's lease has expired. There are two exceptions, which the public headers
// name as limits: a closed port is taken as proof that the process is gone, and a minority
// serves without a quorum once may_give_up().
//
// Invariant: during an outage in which no node has a majority, a live node is removed only if
// gossip reports it as failed for outage_limit(). That holds because we remove a peer for mere
// unresponsiveness only after we have held a lease for a while.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cache/group/census.hpp"
#include "cache/group/discovery.hpp"
#include "cache/group/lease.hpp"

namespace lifering::cache_detail {

class failure_detector {
 public:
  failure_detector(machine_context& context, peer_map& peers, const discovery& gossip,
                   const group_view& membership, lease& own_lease, const census& voters)
      : context_(context),
        peers_(peers),
        gossip_(gossip),
        view_(membership),
        lease_(own_lease),
        census_(voters) {}

  /// A connection attempt that began at `dialed` has found the port closed.
  void port_closed(const std::string& address, instant dialed);
  /// Notes that this process was paused for the time `stall`. We couldn't read responses meanwhile,
  /// so that time is not counted towards the peers' timeouts.
  void discount_stall(duration stall);

  /// Returns tombstones for the members that must be removed now.
  std::vector<tombstone> failed();
  /// Without a lease, we eventually give up on the majority and serve as a minority. Returns the
  /// unreachable nodes that must be dropped for that, or an empty list until then.
  node_list nodes_to_abandon();
  /// An operator tells a minority to give up now. It has no effect once we have had a lease again.
  void override_wait() { is_overridden_ = leaseless_since_.has_value(); }

  /// Whether we have needed a lease for that long without getting one.
  bool lacks_lease_for(duration time) const {
    return !lease_.is_held() && leaseless_since_ && context_.now >= *leaseless_since_ + time;
  }
  instant next_deadline() const;

 private:
  /// Returns whether a majority of the voters has sent us a message within the last lease period.
  /// If not, it pings the peers, so that a later call can succeed.
  bool probe_majority();
  /// Whether we have waited long enough, and no other side can have the cache.
  bool may_give_up() const;

  machine_context& context_;
  peer_map& peers_;
  const discovery& gossip_;
  const group_view& view_;
  lease& lease_;
  const census& census_;
  bool is_overridden_ = false;
  /// Since when we have needed a lease without getting one.
  std::optional<instant> leaseless_since_;
  /// Until then we remove no peer for being unresponsive, because an outage has only just ended.
  instant no_removal_until_{};
  /// The last time at which this node, being new in the group, was still waiting for all members to
  /// confirm a view that includes it.
  instant newcomer_waited_at_{};
};

}  // namespace lifering::cache_detail
