#include "handoff/legacy/sender.hpp"

#include <algorithm>
#include <lifering/ring/hash.hpp>
#include <utility>

namespace lifering::handoff_detail {

void legacy_sender::observe() {
  for (auto each = routes_.begin(); each != routes_.end();) {
    auto& [peer, to] = *each;
    const bool is_gone = abilities_.find(peer) == nullptr;
    if (is_gone) give_up(peer, to, /*drops_queue=*/false, "it has failed");
    if (is_gone && to.pending_call != 0) --calls_;
    each = is_gone ? routes_.erase(each) : std::next(each);
  }
}

void legacy_sender::advance() {
  std::erase_if(routes_, [this](const auto& each) {
    const auto& [peer, to] = each;
    return !to.transfer && to.pending_call == 0 && !has_queue(peer);
  });
  for (const auto& [peer, waiting] : mover_.queues()) {
    if (has_queue(peer) && abilities_.need(peer).can == link::ability::legacy)
      routes_.try_emplace(peer);
  }
  auto next = routes_.upper_bound(last_called_);
  for (std::size_t left = routes_.size(); left > 0 && calls_ < max_calls; --left, ++next) {
    if (next == routes_.end()) next = routes_.begin();
    auto& [peer, to] = *next;
    if (to.pending_call == 0 && context_.now >= to.next_call_at) call(peer, to);
  }
}

instant legacy_sender::next_deadline() const {
  instant next = instant::max();
  for (const auto& [peer, to] : routes_) {
    if (to.pending_call == 0 && calls_ < max_calls) next = std::min(next, to.next_call_at);
  }
  return next;
}

void legacy_sender::call(const std::string& peer, route& to) {
  abilities_.need(peer);
  to.next_call_at = context_.now + retry_delay;
  // The receiver forgets a ticket that isn't used.
  if (!to.transfer && context_.now >= to.responded_at + max_silence) to.ticket = 0;
  if (to.ticket == 0) {
    pb::Offer offer;
    offer.set_epoch(context_.cluster.self.epoch);
    offer.set_segment(mover_.queues().at(peer).segments.front());
    offer.set_sent_at(context_.now.count());
    to.pending_call = context_.send(topic::offer, {peer}, offer.SerializeAsString(), call_timeout);
  } else {
    if (!to.transfer && bytes_ < max_in_transit) begin_transfer(peer, to);
    if (!to.transfer) return;
    pb::Chunk chunk;
    chunk.set_ticket(to.ticket);
    chunk.set_transfer(to.transfer->id);
    chunk.set_size(to.transfer->bytes.size());
    chunk.set_offset(to.transfer->offset);
    chunk.set_data(to.transfer->bytes.substr(to.transfer->offset, to.chunk_size));
    chunk.set_sent_at(context_.now.count());
    to.pending_call = context_.send(topic::chunk, {peer}, chunk.SerializeAsString(), call_timeout);
  }
  if (!to.unanswered_since) to.unanswered_since = context_.now;
  last_called_ = peer;
  ++calls_;
}

void legacy_sender::begin_transfer(const std::string& peer, route& to) {
  pb::Transfer transfer;
  shipment packed{++context_.last_id, {}, 0, {}};
  std::size_t budget = mover_.queues().at(peer).segments.size();
  for (std::size_t size = 0; size < transfer_size;) {
    const auto segment = mover_.next_for(peer, to.urgent, budget);
    if (!segment) break;
    const copy& token = *held_[*segment].stored;
    pb::Transfer::Segment& out = *transfer.add_segments();
    out.set_number(*segment);
    out.set_created_at(token.past.created_at.count());
    out.set_lost_at(token.past.lost_at.count());
    out.set_was_used(token.past.clock.last_stamp() != 0);
    for (const auto& [key, object] : token.objects) {
      pb::Transfer::Object& added = *out.add_objects();
      added.set_key(key);
      added.set_value(object.bytes);
      added.set_used_at(object.used_at.count());
    }
    size += out.ByteSizeLong();
    packed.objects += token.objects.size();
    packed.transits[*segment] = held_.begin_transit(*segment, abilities_.need(peer).process);
  }
  if (packed.transits.empty()) return;
  std::set<std::uint32_t> side{crc32(context_.self)};
  for (const auto& [name, record] : context_.cluster.peers)
    side.insert(crc32(name));
  transfer.mutable_side()->Add(side.begin(), side.end());
  packed.bytes = transfer.SerializeAsString();
  bytes_ += packed.bytes.size();
  to.transfer = std::move(packed);
}

void legacy_sender::on_result(std::uint64_t id, const query_result& result) {
  const auto found =
      std::ranges::find(routes_, id, [](const auto& each) { return each.second.pending_call; });
  if (found == routes_.end()) return;
  auto& [peer, to] = *found;
  to.pending_call = 0;
  --calls_;
  pb::Receipt receipt;
  if (!result.responses.empty() && receipt.ParseFromString(result.responses.begin()->second))
    return on_receipt(peer, to, receipt);
  to.chunk_size = std::max(to.chunk_size / 8, max_chunk / 256 + 1);
  // That owner serves its keys without our objects, so they must never be used again.
  if (!result.declined.empty()) {
    give_up(peer, to, /*drops_queue=*/true, "it has no such map");
  } else if (context_.time_since(*to.unanswered_since) >= max_silence) {
    give_up(peer, to, /*drops_queue=*/true, "it doesn't respond over TCP");
  }
}

void legacy_sender::on_receipt(const std::string& peer, route& to, const pb::Receipt& receipt) {
  to.responded_at = context_.now;
  to.unanswered_since.reset();
  to.urgent.assign(receipt.urgent().begin(), receipt.urgent().end());
  if (!to.transfer) {
    to.ticket = receipt.ticket();
    if (to.ticket != 0) to.next_call_at = context_.now;
    return;
  }
  if (receipt.verdict() == pb::Receipt::FORGOTTEN)
    return give_up(peer, to, /*drops_queue=*/false, "it has restarted");
  if (receipt.verdict() == pb::Receipt::REFUSED) {
    end_transfer(to, /*was_refused=*/true);
    to.ticket = 0;
    return;
  }
  to.next_call_at = context_.now;
  to.chunk_size = std::min(2 * to.chunk_size, max_chunk);
  to.transfer->offset = std::min<std::size_t>(receipt.received(), to.transfer->bytes.size());
  if (receipt.verdict() != pb::Receipt::ACCEPTED) return;
  context_.counts.sent += end_transfer(to, /*was_refused=*/false);
  context_.lost_by_peers += receipt.failed();
}

std::size_t legacy_sender::end_transfer(route& to, bool was_refused) {
  const auto transfer = std::exchange(to.transfer, std::nullopt);
  if (!transfer) return 0;
  bytes_ -= transfer->bytes.size();
  for (const auto& [segment, transit] : transfer->transits) {
    if (held_.end_transit(segment, transit, was_refused)) held_.drop_stored(segment);
  }
  return transfer->objects;
}

void legacy_sender::give_up(const std::string& peer, route& to, bool drops_queue,
                            const char* reason) {
  context_.note_loss({notice::cause::undelivered, end_transfer(to, false), peer, reason});
  if (drops_queue && has_queue(peer)) mover_.abandon(peer, /*keeps=*/false, reason);
  to.ticket = 0;
  to.unanswered_since.reset();
}

bool legacy_sender::has_queue(const std::string& peer) const {
  const auto found = mover_.queues().find(peer);
  return found != mover_.queues().end() && !found->second.segments.empty();
}

}  // namespace lifering::handoff_detail
