#include "handoff/legacy/receiver.hpp"

#include <algorithm>
#include <utility>

namespace lifering::handoff_detail {

pb::Receipt legacy_receiver::on_offer(const std::string& from, const pb::Offer& offer) {
  const auto peer = context_.cluster.peers.find(from);
  if (peer == context_.cluster.peers.end() || peer->second.epoch != offer.epoch() ||
      !owns(offer.segment()))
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

pb::Receipt legacy_receiver::on_chunk(const pb::Chunk& chunk) {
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

void legacy_receiver::advance() {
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

void legacy_receiver::note_message(session& from, std::int64_t sent_at) const {
  from.used_at = context_.now;
  from.clock.observe(sent_at, context_.now);
}

bool legacy_receiver::has_room_for(std::uint64_t size) const {
  std::size_t in_use = 0;
  for (const auto& [ticket, each] : sessions_)
    in_use += each.size;
  constexpr std::size_t max_in_transit = 64 << 20;
  const std::size_t largest = context_.bounds.segment / 2 * 3 + max_in_transit;
  return size > 0 && size <= largest && (in_use == 0 || in_use + size <= max_in_transit);
}

void legacy_receiver::decide(session& from) {
  pb::Transfer transfer;
  const bool is_valid = transfer.ParseFromString(std::exchange(from.bytes, {}));
  from.size = 0;
  const auto is_ours = [this](const auto& each) { return owns(each.number()); };
  if (!is_valid || !std::ranges::all_of(transfer.segments(), is_ours))
    return from.receipt.set_verdict(pb::Receipt::REFUSED);
  from.receipt.set_verdict(pb::Receipt::ACCEPTED);
  for (pb::Transfer::Segment& each : *transfer.mutable_segments()) {
    context_.counts.received += static_cast<std::uint64_t>(each.objects_size());
    copy token = convert(each, from, static_cast<std::uint32_t>(transfer.side_size()));
    const std::size_t failed = held_.receive(each.number(), std::move(token), /*is_token=*/true);
    from.receipt.set_failed(from.receipt.failed() + failed);
  }
}

/// Gives the objects a history in which they were all born just now.
copy legacy_receiver::convert(pb::Transfer::Segment& arrived, const session& from,
                              std::uint32_t side) {
  const slot& at = held_[arrived.number()];
  copy token{{.term = context_.random_id(),
              .created_at = from.clock.local(arrived.created_at(), context_.now),
              .lost_at = from.clock.local(arrived.lost_at(), context_.now),
              .side = side}};
  if (!arrived.was_used()) return token;
  // If it meets a copy that began during its sender's absence, it is the outdated one.
  if (at.holds()) token.past.side = 0;
  const std::uint64_t known = at.stored ? at.stored->past.clock.last_stamp() : 0;
  const dot birth{token.past.term, std::max(context_.wall_time, known) + 1};
  token.past.clock.add(birth);
  // Otherwise it supersedes the backups from before it went to that version.
  if (!at.holds()) token.past.clock.floor = birth.stamp - 1;
  for (pb::Transfer::Object& each : *arrived.mutable_objects()) {
    token.objects[each.key()] = {{birth, birth},
                                 from.clock.local(each.used_at(), context_.now),
                                 std::move(*each.mutable_value())};
  }
  return token;
}

pb::Receipt legacy_receiver::with_urgent(pb::Receipt receipt) const {
  for (const std::uint32_t segment : context_.objects.awaited()) {
    if (!held_[segment].holds() && receipt.urgent_size() < max_listed) receipt.add_urgent(segment);
  }
  return receipt;
}

}  // namespace lifering::handoff_detail
