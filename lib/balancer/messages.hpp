// The messages between balancers. A query with an empty payload asks for the receiver's load. Any
// other query is an offer_message. Each message is a sequence of 64-bit little-endian words, with
// loads in thousandths. Further words are ignored, so that a later version can add some.
#pragma once

#include <algorithm>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.hpp"

namespace lifering::balancer_detail {

/// Asks the receiver to take over one of the sender's segments, or to share it with the sender.
struct offer_message {
  std::uint32_t segment;
  std::uint64_t fan_out;  ///< The number of members that are to share the segment.
  double load;            ///< The load of the whole segment.
  double limit;           ///< The receiver refuses if its own load would exceed this.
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
  static constexpr double factor_max = 50;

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
  /// Whether the member has accepted the segment that the query asked it to take.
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

inline std::string encode_words(std::initializer_list<std::uint64_t> words) {
  std::string bytes;
  for (const std::uint64_t word : words)
    base::append_little_endian(bytes, word, 8);
  return bytes;
}

/// The 64-bit word with this index in a message.
inline std::uint64_t word_at(std::string_view bytes, std::size_t index) {
  return base::read_little_endian(bytes.substr(8 * index, 8));
}

inline std::uint64_t to_thousandths(double load) {
  return static_cast<std::uint64_t>(std::clamp(load * 1000, 0.0, 1e19));
}

/// The load that the word with this index encodes in thousandths.
inline double load_at(std::string_view bytes, std::size_t index) {
  return static_cast<double>(word_at(bytes, index)) / 1000;
}

inline std::string encode(const offer_message& offer) {
  return encode_words(
      {offer.segment, offer.fan_out, to_thousandths(offer.load), to_thousandths(offer.limit)});
}

inline std::string encode(const reply_message& reply) {
  return encode_words({to_thousandths(reply.load), reply.is_representative, reply.accepts_offers,
                       reply.has_accepted, to_thousandths(reply.large_load), reply.pause.generation,
                       reply.pause.is_paused, reply.cost.generation,
                       to_thousandths(reply.cost.factor), reply.is_warming_up});
}

inline std::optional<offer_message> decode_offer(std::string_view bytes) {
  if (bytes.size() < 32 || word_at(bytes, 0) > UINT32_MAX || word_at(bytes, 1) == 0) return {};
  return offer_message{static_cast<std::uint32_t>(word_at(bytes, 0)), word_at(bytes, 1),
                       load_at(bytes, 2), load_at(bytes, 3)};
}

inline std::optional<reply_message> decode_reply(std::string_view bytes) {
  if (bytes.size() < 80) return {};
  reply_message reply{load_at(bytes, 0), word_at(bytes, 1) == 1, word_at(bytes, 2) == 1,
                      word_at(bytes, 3) == 1, load_at(bytes, 4)};
  // Ignore the remaining fields if the generation number of the pause command or of the move cost
  // is close to overflowing. No later value could have a higher number and replace it.
  if (std::max(word_at(bytes, 5), word_at(bytes, 7)) > UINT64_MAX / 2) return reply;
  reply.pause = {word_at(bytes, 5), word_at(bytes, 6) == 1};
  reply.cost = {word_at(bytes, 7), std::clamp(load_at(bytes, 8), 1.0, move_cost::factor_max)};
  reply.is_warming_up = word_at(bytes, 9) == 1;
  return reply;
}

}  // namespace lifering::balancer_detail
