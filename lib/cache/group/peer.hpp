// What a node knows about each other member of its view. Each part of the group has its own fields.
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

/// The resolution of timeouts while anything is under way.
inline constexpr duration tick = std::chrono::milliseconds{10};

struct peer {
  /// Whether it has left a ping unanswered for that long.
  bool silent_for(duration time, instant now) const {
    return awaited_since && now >= *awaited_since + time;
  }

  /// Whether it has owed us an acknowledgement for that long, although we have asked for it.
  bool stalled_for(duration time, instant now) const {
    return ack_awaited_since && now >= *ack_awaited_since + time;
  }

  /// The estimate falls at once but only doubles, so that one late pong changes little.
  void note_round_trip(duration measured) {
    round_trip = std::clamp<duration>(measured, {}, 2 * round_trip + std::chrono::milliseconds{1});
  }

  channel link;
  std::string address;
  instant added;
  instant heard;
  std::optional<instant> awaited_since{};  ///< The first ping since it was last heard.
  /// The first ping since which it has not acknowledged all that we had sent by then. Pings travel
  /// apart, so they may pass a link that is blocked or congested. Kept only by the embedded cache.
  std::optional<instant> ack_awaited_since{};
  std::uint64_t awaited_ack = 0;  ///< The last message before that ping.
  duration round_trip{};          ///< Of recent pings, which don't queue behind other messages.

  /// For `routes`.
  struct route_state {
    instant relay_at{};    ///< When to try a relay if there is still no connection.
    session_id relay = 0;  ///< The member through which we send to it, or 0 for none.
    session_id last_relay = 0;
    bool has_answered = false;       ///< A pong has come since the present route was opened.
    bool has_table = false;          ///< The present route has carried our assignments.
    std::set<session_id> clients{};  ///< Members whose messages we have forwarded to it.
  } route{};

  /// For `group_view`.
  struct agreement_state {
    /// The last round in which it reported the same view as we had, or 0.
    std::uint32_t common_round = 0;
    bool agrees = false;  ///< It has reported the view that we have now, with its assignments.
    bool lists_us = false;
    bool has_group = false;
  } agreement{};

  /// For `lease`.
  struct vote_state {
    instant until{};  ///< Its vote for our lease counts until then.
    std::optional<instant> pinged{};
    std::optional<pong> last_pong{};  ///< Ours, which is repeated on each new connection.
    bool awaits_loan = false;  ///< It has asked to borrow our lease when we had too little left.
  } vote{};

  /// For `failure_detector`.
  struct evidence_state {
    std::optional<instant> refused_at{};
    instant announced{};  ///< When gossip last listed it. Kept only while we have no lease.
  } evidence{};
};

using peer_map = std::map<session_id, peer>;

}  // namespace lifering::cache_detail
