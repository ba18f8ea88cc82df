// What balancers tell each other. An empty question asks for the load, and any other is an offer.
// Each message is a row of 64-bit little-endian words, with loads in thousandths. Further words
// are ignored, so that a later version can add some.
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
  std::uint64_t width;  ///< The number of holders that the segment is to have.
  double load;          ///< Of the whole segment.
  double limit;         ///< The taker refuses if its own load would exceed this.
};

/// The operator's last `lifering balancer pause` or `resume`. Every reply carries it, so it also
/// reaches members that have missed the command or have started later. The greater value wins.
struct pause_order {
  std::uint64_t generation = 0;
  bool is_paused = false;

  friend auto operator<=>(const pause_order&, const pause_order&) = default;
};

/// How many times its usual cost a segment has had just after a move, as the takers have seen it.
/// Every reply carries it, and the greater value wins.
struct move_cost {
  static constexpr double factor_max = 50;

  std::uint64_t generation = 0;  ///< 0 until somebody has seen a move.
  double factor = 1;

  friend auto operator<=>(const move_cost&, const move_cost&) = default;
};

struct reply_message {
  double load;
  bool is_typical;  ///< False until the member has served a whole round, and while it is barred.
  bool takes_offers;
  bool has_taken = false;
  double large_load = 0;  ///< The part of `load` that comes from large segments.
  pause_order order{};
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

inline std::uint64_t word_of(double load) {
  return static_cast<std::uint64_t>(std::clamp(load * 1000, 0.0, 1e19));
}

inline double load_at(std::string_view bytes, std::size_t index) {
  return static_cast<double>(word_at(bytes, index)) / 1000;
}

inline std::string encode(const offer_message& offer) {
  return encode_words({offer.segment, offer.width, word_of(offer.load), word_of(offer.limit)});
}

inline std::string encode(const reply_message& reply) {
  return encode_words({word_of(reply.load), reply.is_typical, reply.takes_offers, reply.has_taken,
                       word_of(reply.large_load), reply.order.generation, reply.order.is_paused,
                       reply.cost.generation, word_of(reply.cost.factor), reply.is_warming_up});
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
  // A generation that could not be raised would last for good.
  if (std::max(word_at(bytes, 5), word_at(bytes, 7)) > UINT64_MAX / 2) return reply;
  reply.order = {word_at(bytes, 5), word_at(bytes, 6) == 1};
  reply.cost = {word_at(bytes, 7), std::clamp(load_at(bytes, 8), 1.0, move_cost::factor_max)};
  reply.is_warming_up = word_at(bytes, 9) == 1;
  return reply;
}

}  // namespace lifering::balancer_detail
