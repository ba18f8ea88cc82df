#include "handoff/sender.hpp"

#include <algorithm>
#include <utility>

namespace lifering::handoff_detail {

void sender::observe() {
  for (auto each = links_.begin(); each != links_.end();) {
    auto& [peer, to] = *each;
    const bool is_gone = !context_.cluster.peers.contains(peer);
    if (is_gone) give_up(peer, to, /*drops_outbox=*/false, "it has failed");
    if (is_gone && to.pending_call != 0) --calls_;
    each = is_gone ? links_.erase(each) : std::next(each);
  }
}

void sender::advance() {
  std::erase_if(links_, [this](const auto& each) {
    const auto& [peer, to] = each;
    return !to.transfer && to.pending_call == 0 && !held_.to_send().contains(peer);
  });
  for (const auto& [peer, segments] : held_.to_send()) {
    if (context_.cluster.peers.contains(peer))
      links_.try_emplace(peer, link{context_.bounds.chunk});
  }
  auto next = links_.upper_bound(last_called_);
  for (std::size_t left = links_.size(); left > 0 && calls_ < max_calls; --left, ++next) {
    if (next == links_.end()) next = links_.begin();
    auto& [peer, to] = *next;
    if (to.pending_call == 0 && context_.now >= to.next_call_at) call(peer, to);
  }
}

instant sender::next_deadline() const {
  instant next = instant::max();
  for (const auto& [peer, to] : links_) {
    if (to.pending_call == 0 && calls_ < max_calls) next = std::min(next, to.next_call_at);
  }
  return next;
}

void sender::call(const std::string& peer, link& to) {
  to.next_call_at = context_.now + retry_delay;
  // The receiver forgets a ticket that isn't used.
  if (!to.transfer && context_.now >= to.responded_at + max_silence) to.ticket = 0;
  if (to.ticket == 0) {
    pb::Offer offer;
    offer.set_epoch(context_.cluster.self.epoch);
    offer.set_segment(held_.to_send().at(peer).front());
    offer.set_sent_at(context_.now.count());
    to.pending_call = context_.send(topic::offer, {peer}, offer.SerializeAsString(), call_timeout);
  } else {
    if (!to.transfer && bytes_ < context_.bounds.in_transit) begin_transfer(peer, to);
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

void sender::begin_transfer(const std::string& peer, link& to) {
  const pb::Transfer transfer = held_.pack(peer, std::exchange(to.urgent, {}));
  if (transfer.segments().empty()) return;
  to.transfer = shipment{++context_.last_id, {}, 0, transfer.SerializeAsString()};
  for (const pb::Transfer::Segment& each : transfer.segments()) {
    to.transfer->segments.push_back(each.number());
    to.transfer->objects += static_cast<std::size_t>(each.objects_size());
  }
  bytes_ += to.transfer->bytes.size();
}

void sender::on_result(std::uint64_t id, const query_result& result) {
  const auto found =
      std::ranges::find(links_, id, [](const auto& each) { return each.second.pending_call; });
  if (found == links_.end()) return;
  auto& [peer, to] = *found;
  to.pending_call = 0;
  --calls_;
  pb::Receipt receipt;
  if (!result.responses.empty() && receipt.ParseFromString(result.responses.begin()->second))
    return on_receipt(peer, to, receipt);
  to.chunk_size = std::max(to.chunk_size / 8, context_.bounds.chunk / 256 + 1);
  // That owner serves its keys without our objects, so they must never be used again.
  if (!result.declined.empty()) {
    give_up(peer, to, /*drops_outbox=*/true, "it has no such map");
  } else if (context_.time_since(*to.unanswered_since) >= max_silence) {
    give_up(peer, to, /*drops_outbox=*/true, "it doesn't respond over TCP");
  }
}

void sender::on_receipt(const std::string& peer, link& to, const pb::Receipt& receipt) {
  to.responded_at = context_.now;
  to.unanswered_since.reset();
  to.urgent.assign(receipt.urgent().begin(), receipt.urgent().end());
  if (!to.transfer) {
    to.ticket = receipt.ticket();
    if (to.ticket != 0) to.next_call_at = context_.now;
    return;
  }
  if (receipt.verdict() == pb::Receipt::FORGOTTEN)
    return give_up(peer, to, /*drops_outbox=*/false, "it has restarted");
  if (receipt.verdict() == pb::Receipt::REFUSED) {
    pb::Transfer transfer;
    if (transfer.ParseFromString(to.transfer->bytes)) held_.install(transfer, milliseconds(0));
    to.ticket = 0;
  } else {
    to.next_call_at = context_.now;
    to.chunk_size = std::min(2 * to.chunk_size, context_.bounds.chunk);
    to.transfer->offset = std::min<std::size_t>(receipt.received(), to.transfer->bytes.size());
    if (receipt.verdict() != pb::Receipt::ACCEPTED) return;
    context_.counts.sent += to.transfer->objects;
    context_.lost_by_peers += receipt.failed();
  }
  bytes_ -= to.transfer->bytes.size();
  to.transfer.reset();
}

void sender::give_up(const std::string& peer, link& to, bool drops_outbox, const char* reason) {
  std::size_t lost = drops_outbox ? held_.abandon(peer) : 0;
  if (const auto transfer = std::exchange(to.transfer, std::nullopt)) {
    lost += transfer->objects;
    bytes_ -= transfer->bytes.size();
  }
  to.ticket = 0;
  to.unanswered_since.reset();
  context_.note_loss({notice::cause::undelivered, lost, peer, reason});
}

std::optional<segment_list> sender::moving() const {
  segment_list all;
  const auto add = [&all](const auto& segments) {
    const bool fits = std::cmp_less_equal(all.size() + segments.size(), max_listed);
    if (fits) all.insert(all.end(), segments.begin(), segments.end());
    return fits;
  };
  for (const auto& [peer, segments] : held_.to_send()) {
    if (!add(segments)) return std::nullopt;
  }
  for (const auto& [peer, to] : links_) {
    if (to.transfer && !add(to.transfer->segments)) return std::nullopt;
  }
  return all;
}

bool sender::is_sending_to(const std::string& peer) const {
  const auto found = links_.find(peer);
  return found != links_.end() && found->second.transfer;
}

bool sender::is_idle() const {
  return held_.to_send().empty() && bytes_ == 0;
}

std::size_t sender::objects_in_transit() const {
  std::size_t objects = 0;
  for (const auto& [peer, to] : links_)
    objects += to.transfer ? to.transfer->objects : 0;
  return objects;
}

}  // namespace lifering::handoff_detail
