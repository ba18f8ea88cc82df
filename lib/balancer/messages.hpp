// The messages between balancers. An empty question asks for the load, and any other is an offer.
// Each message is a sequence of 64-bit little-endian words, with loads in thousandths. Further
// words are ignored, so that a later version can add some.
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

/// The factor by which a segment's load exceeds its normal load just after a move, as measured by
/// members that have accepted segments. Every reply carries it, and the higher generation wins.
struct move_cost {
  static constexpr double factor_max = 50;

  std::uint64_t generation = 0;  ///< 0 until some member has measured a move.
  double factor = 1;

  friend auto operator<=>(const move_cost&, const move_cost&) = default;
};

struct reply_message {
  /// The replying member's load, as a cost per second.
  double load;
  /// Whether the receiver may use `load` to estimate the load of a typical member. That is false
  /// until the sender has served a whole round, and while it refuses offers because it may be
  /// broken.
  bool is_representative;
  bool accepts_offers;
  bool has_accepted = false;  ///< Whether the member has accepted the offer that this answers.
  /// The part of `load` from segments that each bring the member a tenth of its fair load or more.
  double large_load = 0;
  pause_command pause{};
  move_cost cost{};
  bool is_warming_up = false;
};

inline std::string encode_words(std::initializer_list<std::uint64_t> words) {
  std::string bytes;
  for (const std::uint64_t word : words)
    base::append_little_endian(bytes, word, 8);
  return bytes;
}

inline std::uint64_t word_at(std::string_view bytes, std::size_t index) {
  return base::read_little_endian(bytes.substr(8 * index, 8));
}

inline std::uint64_t to_thousandths(double load) {
  return static_cast<std::uint64_t>(std::clamp(load * 1000, 0.0, 1e19));
}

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
  // We ignore a generation that is close to overflowing, because no later one could replace it.
  if (std::max(word_at(bytes, 5), word_at(bytes, 7)) > UINT64_MAX / 2) return reply;
  reply.pause = {word_at(bytes, 5), word_at(bytes, 6) == 1};
  reply.cost = {word_at(bytes, 7), std::clamp(load_at(bytes, 8), 1.0, move_cost::factor_max)};
  reply.is_warming_up = word_at(bytes, 9) == 1;
  return reply;
}

}  // namespace lifering::balancer_detail
