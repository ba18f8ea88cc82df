// What balancers tell each other. An empty question asks for the load, and any other is an offer.
// Each message is a row of 64-bit little-endian words, with loads in thousandths. Further words
// are ignored, so that a later version can add some.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>

namespace lifering::balancer_detail {

struct offer_message {
  std::uint32_t segment;
  std::uint64_t width;  ///< The number of holders that the segment is to have.
  double load;          ///< Of the whole segment.
  double limit;         ///< The taker refuses if its own load would exceed this.
};

struct reply_message {
  double load;
  bool is_measured;  ///< False until the member has served for a whole round.
  bool takes_offers;
  bool has_taken = false;
  double large_load = 0;  ///< The part of `load` that comes from large segments.
};

inline std::string encode_words(std::initializer_list<std::uint64_t> words) {
  std::string bytes;
  for (const std::uint64_t word : words) {
    for (unsigned shift = 0; shift < 64; shift += 8)
      bytes.push_back(static_cast<char>(word >> shift));
  }
  return bytes;
}

inline std::uint64_t word_at(std::string_view bytes, std::size_t index) {
  std::uint64_t word = 0;
  for (unsigned i = 0; i < 8; ++i)
    word |= std::uint64_t{static_cast<unsigned char>(bytes[8 * index + i])} << (8 * i);
  return word;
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
  return encode_words({word_of(reply.load), reply.is_measured, reply.takes_offers, reply.has_taken,
                       word_of(reply.large_load)});
}

inline std::optional<offer_message> decode_offer(std::string_view bytes) {
  if (bytes.size() < 32 || word_at(bytes, 0) > UINT32_MAX || word_at(bytes, 1) == 0) return {};
  return offer_message{static_cast<std::uint32_t>(word_at(bytes, 0)), word_at(bytes, 1),
                       load_at(bytes, 2), load_at(bytes, 3)};
}

inline std::optional<reply_message> decode_reply(std::string_view bytes) {
  if (bytes.size() < 40) return {};
  return reply_message{load_at(bytes, 0), word_at(bytes, 1) == 1, word_at(bytes, 2) == 1,
                       word_at(bytes, 3) == 1, load_at(bytes, 4)};
}

}  // namespace lifering::balancer_detail
