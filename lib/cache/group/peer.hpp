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

/// The resolution of timeouts while requests or moves are in progress.
inline constexpr duration tick = std::chrono::milliseconds{10};

struct peer_state {
  /// Whether the peer has left a ping unanswered for that long.
  bool silent_for(duration time, instant now) const {
    return awaited_since && now >= *awaited_since + time;
  }

  /// Whether the peer has left our messages unacknowledged for that long after a ping.
  bool stalled_for(duration time, instant now) const {
    return ack_awaited_since && now >= *ack_awaited_since + time;
  }

  /// Updates the estimated round trip. It falls at once but at most doubles, so that one late pong
  /// changes little.
  void note_round_trip(duration measured) {
    round_trip = std::clamp<duration>(measured, {}, 2 * round_trip + std::chrono::milliseconds{1});
  }

  channel link;
  std::string address;
  instant added_at;
  instant heard_at;
  /// When we sent the first ping that is still unanswered.
  std::optional<instant> awaited_since{};
  /// When we sent a ping while the peer had messages to acknowledge, if it still hasn't
  /// acknowledged them. Pings take another connection, so they may pass although the messages are
  /// blocked or congested. Only the embedded cache sets this.
  std::optional<instant> ack_awaited_since{};
  /// The sequence number of our last message before that ping.
  std::uint64_t awaited_ack = 0;
  duration round_trip{};  ///< Measured by pings, which don't queue behind other messages.

  /// The fields of `route_table`.
  struct route_state {
    instant relay_at{};  ///< When to try a relay if there is still no connection.
    node_id relay = 0;   ///< The member that relays our messages to the peer, or 0.
    node_id last_relay = 0;
    bool has_answered = false;     ///< A pong has come since the present route was opened.
    bool has_assignments = false;  ///< We have sent all our assignments on the current route.
    /// The members whose messages we have relayed to the peer.
    std::set<node_id> relayed_senders{};
  } route{};

  /// The fields of `group_view`.
  struct agreement_state {
    /// The last round in which the peer reported the same view as we had, or 0.
    std::uint32_t common_round = 0;
    bool agrees = false;  ///< The peer has reported our current view, with its assignments.
    bool lists_us = false;
    bool has_group = false;
  } agreement{};

  /// The fields of `lease`.
  struct vote_state {
    instant until{};  ///< The peer's vote for our lease counts until then.
    std::optional<instant> pinged_at{};
    /// Our last pong to the peer, which is repeated on each new connection.
    std::optional<pong> last_pong{};
    /// The peer has asked for a delegated lease when too little of ours was left.
    bool awaits_delegation = false;
  } vote{};

  /// The fields of `failure_detector`.
  struct evidence_state {
    std::optional<instant> refused_at{};
    /// When gossip last listed the peer. It is updated only while we have no lease.
    instant listed_at{};
  } evidence{};
};

using peer_map = std::map<node_id, peer_state>;

}  // namespace lifering::cache_detail
