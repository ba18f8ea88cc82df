// What a cache node knows about each other member of its view. Each module of the group has its own
// fields.
#pragma once

#include <algorithm>
#include <chrono>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "cache/group/channel.hpp"
#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

/// How often timeouts are checked while requests or moves of shards are in progress.
inline constexpr duration tick = std::chrono::milliseconds{10};

struct peer_state {
  /// Whether the peer has not responded to a ping for that long.
  bool awaits_pong_for(duration time, instant now) const {
    return awaited_since && now >= *awaited_since + time;
  }

  /// Whether the peer has left our messages unacknowledged for that long after a ping.
  bool stalled_for(duration time, instant now) const {
    return ack_awaited_since && now >= *ack_awaited_since + time;
  }

  /// Whether the peer's port is closed, and it has not responded through a relay either. A firewall
  /// can make the port of a running peer look closed.
  bool seems_crashed() const { return evidence.port_closed_at && !route.has_responded; }

  /// Updates the estimated round-trip time. The estimate follows a lower measurement immediately,
  /// but a higher one can at most about double it, so that one late pong changes little.
  void note_round_trip(duration measured) {
    round_trip = std::clamp<duration>(measured, {}, 2 * round_trip + std::chrono::milliseconds{1});
  }

  /// Numbers our messages to the peer, and retransmits them until they are acknowledged.
  cache_detail::channel channel;
  std::string address;
  instant added_at;  ///< When the peer entered our view.
  instant heard_at;  ///< When the peer's last message arrived.
  /// When we sent the first ping that still has no pong.
  std::optional<instant> awaited_since{};
  /// When we first pinged the peer while it owed us an ack. Pings use a different connection from
  /// our other messages, so this detects a peer that responds to pings while those messages are
  /// stuck. It is set only in a cache that has a loader.
  std::optional<instant> ack_awaited_since{};
  /// The sequence number that the peer must acknowledge to end the wait of `ack_awaited_since`.
  std::uint64_t awaited_ack = 0;
  duration round_trip{};  ///< Measured by pings, which don't queue behind other messages.

  /// How our messages reach the peer. `route_table` maintains these fields.
  struct route_state {
    instant relay_at{};  ///< When to try a relay if there is still no connection.
    node_id relay = 0;   ///< The member that relays our messages to the peer, or 0.
    /// The relay that we tried last. The next attempt picks the member after it.
    node_id last_relay = 0;
    bool has_responded = false;  ///< A pong has come since the present route was opened.
    /// We have sent the peer all our shard assignments since the last reconnect.
    bool has_assignments = false;
    /// If `has_assignments` is set, the reported_assignments::serial of our last report to the
    /// peer.
    std::uint64_t reported_serial = 0;
    /// The members whose messages we have relayed to the peer. We tell them if our connection to
    /// the peer breaks, so that they retransmit.
    std::set<node_id> relayed_senders{};
  } route{};

  /// How far the peer's view agrees with ours. `group_view` maintains these fields.
  struct agreement_state {
    /// The last round (version) of our view that the peer has confirmed, or 0.
    std::uint32_t common_round = 0;
    /// The peer has confirmed our current view, and has sent its shard assignments with it.
    bool agrees = false;
    bool lists_us = false;   ///< The peer has reported a view that has us as a member.
    bool has_group = false;  ///< The peer has reported that it belongs to a cache group.
  } agreement{};

  /// The pings and pongs by which we and the peer grant each other leases. `lease` maintains them.
  struct vote_state {
    instant until{};  ///< The peer's vote for our lease counts until then.
    std::optional<instant> pinged_at{};
    /// Our last pong to the peer, which is resent on each new connection.
    std::optional<pong> last_pong{};
    /// The peer has requested a share of our lease, but too little of it was left. So we owe the
    /// peer another pong once the lease is renewed.
    bool awaits_delegation = false;
  } vote{};

  /// The signs that the peer has failed. `failure_detector` maintains these fields.
  struct evidence_state {
    /// When we found the peer's port closed, unless we have heard from the peer since.
    std::optional<instant> port_closed_at{};
    /// When gossip last listed the peer. It is updated only while we have no lease.
    instant listed_at{};
  } evidence{};
};

using peer_map = std::map<node_id, peer_state>;

}  // namespace lifering::cache_detail
