// Responds to the offers and chunks of version 0.2. It accepts a transfer only if this member owns
// all of its segments, and gives a repeated chunk the same verdict.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>

#include "handoff/legacy.pb.h"
#include "handoff/state/holdings.hpp"

namespace lifering::handoff_detail {

class legacy_receiver {
 public:
  legacy_receiver(context& shared, holdings& held) : context_(shared), held_(held) {}

  pb::Receipt on_offer(const std::string& from, const pb::Offer& offer);
  pb::Receipt on_chunk(const pb::Chunk& chunk);
  /// Refuses the transfers that have stalled, and forgets the senders that must have given up.
  void advance();

 private:
  /// One sender, and its latest transfer.
  struct session {
    std::string name;
    std::uint64_t epoch;
    instant used_at{};
    peer_clock clock{};
    std::uint64_t transfer = 0;
    std::size_t size = 0;  ///< 0 once the transfer has a verdict.
    std::string bytes{};
    pb::Receipt receipt{};
  };

  void note_message(session& from, std::int64_t sent_at) const;
  bool has_room_for(std::uint64_t size) const;
  void decide(session& from);
  copy convert(pb::Transfer::Segment& arrived, const session& from, std::uint32_t side);
  bool owns(std::uint32_t segment) const {
    return segment < held_.size() && held_[segment].is_owned;
  }
  pb::Receipt with_urgent(pb::Receipt receipt) const;

  context& context_;
  holdings& held_;
  std::map<std::uint64_t, session> sessions_;  ///< By their tickets.
};

}  // namespace lifering::handoff_detail
