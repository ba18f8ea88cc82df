// The messages between balancers, which balancer.proto encodes. A query with an empty payload
// requests the receiver's load. Any other query is an offer_message.
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace lifering::balancer_detail {

/// Asks the receiver to take over one of the sender's segments, or to share it with the sender.
struct offer_message {
  std::uint32_t segment;
  std::uint64_t fan_out;  ///< The number of members that are to share the segment.
  double load;            ///< The load of the whole segment.
  double limit;           ///< The receiver rejects the offer if its own load would exceed this.
};

/// The operator's last `lifering balancer pause` or `resume`. Every reply carries it, so it also
/// reaches members that have missed the command or have started later. The higher generation wins.
struct pause_command {
  std::uint64_t generation = 0;
  bool is_paused = false;

  friend auto operator<=>(const pause_command&, const pause_command&) = default;
};

/// The factor by which cold caches raise a segment's load just after it has moved to another
/// member. The members that take over segments measure it, and every reply spreads it. Of two
/// values, the one with the higher generation is newer.
struct move_cost {
  static constexpr double max_factor = 50;

  std::uint64_t generation = 0;  ///< 0 until some member has measured a move.
  double factor = 1;

  friend auto operator<=>(const move_cost&, const move_cost&) = default;
};

/// A balancer's reply, both to a query for its load and to a request to take a segment.
struct reply_message {
  /// The replying member's load, as a cost per second.
  double load;
  /// Whether the receiver may use `load` to estimate the load of a typical member. It is false
  /// until the sender has measured a whole round, and while the sender suspects that requests are
  /// not reaching it.
  bool is_representative;
  /// Whether the member is currently willing to take segments from its peers.
  bool accepts_offers;
  /// Whether the member has accepted the segment that the query offered.
  bool has_accepted = false;
  /// The member's load from large segments only. A segment is large if it alone makes up at least a
  /// tenth of the member's ideal load.
  double large_load = 0;
  pause_command pause{};  ///< The newest pause or resume command that the member knows.
  /// The newest measurement, known to the member, of the extra load that a move causes.
  move_cost cost{};
  /// Whether the member has just started, and its weight is still being ramped up.
  bool is_warming_up = false;
};

std::string encode(const offer_message& offer);
std::string encode(const reply_message& reply);

// These return nothing for malformed bytes.
std::optional<offer_message> decode_offer(std::string_view bytes);
std::optional<reply_message> decode_reply(std::string_view bytes);

}  // namespace lifering::balancer_detail
