#include "handoff/receiver.hpp"

#include <algorithm>
#include <utility>

namespace lifering::handoff_detail {

pb::Receipt receiver::on_offer(const std::string& from, const pb::Offer& offer) {
  const auto peer = context_.cluster.peers.find(from);
  if (peer == context_.cluster.peers.end() || peer->second.epoch != offer.epoch() ||
      !held_.owns(offer.segment()))
    return {};
  auto found = std::ranges::find_if(sessions_, [&](const auto& each) {
    return each.second.name == from && each.second.epoch == offer.epoch();
  });
  if (found == sessions_.end())
    found = sessions_.emplace(++context_.last_id, session{from, offer.epoch()}).first;
  note_message(found->second, offer.sent_at());
  pb::Receipt receipt;
  receipt.set_ticket(found->first);
  return with_urgent(std::move(receipt));
}

pb::Receipt receiver::on_chunk(const pb::Chunk& chunk) {
  const auto found = sessions_.find(chunk.ticket());
  if (found == sessions_.end() || chunk.transfer() < found->second.transfer) {
    pb::Receipt receipt;
    receipt.set_verdict(pb::Receipt::FORGOTTEN);
    return receipt;
  }
  session& from = found->second;
  note_message(from, chunk.sent_at());
  if (chunk.transfer() > from.transfer) {
    from.transfer = chunk.transfer();
    from.size = 0;
    std::string().swap(from.bytes);
    from.receipt.Clear();
    if (has_room_for(chunk.size())) {
      from.bytes.reserve(from.size = chunk.size());
    } else {
      from.receipt.set_verdict(pb::Receipt::REFUSED);
    }
  }
  // A chunk whose query has timed out may have arrived after all.
  const std::size_t received = from.bytes.size();
  if (from.size > 0 && chunk.offset() <= received &&
      received - chunk.offset() < chunk.data().size()) {
    from.bytes.append(chunk.data(), received - chunk.offset(), from.size - received);
    from.receipt.set_received(from.bytes.size());
    if (from.bytes.size() == from.size) decide(from);
  }
  return with_urgent(from.receipt);
}

void receiver::advance() {
  for (auto& [ticket, each] : sessions_) {
    if (each.size == 0 || context_.now < each.used_at + max_silence / 2) continue;
    each.size = 0;
    std::string().swap(each.bytes);
    each.receipt.set_verdict(pb::Receipt::REFUSED);
  }
  std::erase_if(sessions_, [this](const auto& each) {
    return context_.now >= each.second.used_at + 3 * max_silence;
  });
}

void receiver::note_message(session& from, std::int64_t sent_at) const {
  from.used_at = context_.now;
  const milliseconds rounding{1};
  from.clock_offset = std::min(from.clock_offset, context_.now - peer_time(sent_at) + rounding);
}

bool receiver::has_room_for(std::uint64_t size) const {
  std::size_t in_use = 0;
  for (const auto& [ticket, each] : sessions_)
    in_use += each.size;
  const std::size_t largest = context_.bounds.segment / 2 * 3 + context_.bounds.transfer;
  return size > 0 && size <= largest &&
         (in_use == 0 || in_use + size <= context_.bounds.in_transit);
}

void receiver::decide(session& from) {
  pb::Transfer transfer;
  const bool is_valid = transfer.ParseFromString(std::exchange(from.bytes, {}));
  from.size = 0;
  const auto is_ours = [this](const auto& each) { return held_.owns(each.number()); };
  if (!is_valid || !std::ranges::all_of(transfer.segments(), is_ours))
    return from.receipt.set_verdict(pb::Receipt::REFUSED);
  from.receipt.set_verdict(pb::Receipt::ACCEPTED);
  from.receipt.set_failed(held_.install(transfer, from.clock_offset));
  for (const pb::Transfer::Segment& each : transfer.segments())
    context_.counts.received += static_cast<std::uint64_t>(each.objects_size());
}

pb::Receipt receiver::with_urgent(pb::Receipt receipt) const {
  for (const std::uint32_t segment : context_.objects.awaited()) {
    if (held_.awaits(segment) && receipt.urgent_size() < max_listed) receipt.add_urgent(segment);
  }
  return receipt;
}

}  // namespace lifering::handoff_detail
