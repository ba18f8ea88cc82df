#include "handoff/machine.hpp"

#include <algorithm>

namespace lifering::handoff_detail {

void machine::set_time(instant now) {
  const bool was_paused = now >= open_until();
  context_.now = now;
  receiver_.advance();
  if (!was_paused) return;
  context_.resumed_at = now;
  begin_doubt();
}

void machine::observe(view next) {
  const view before = std::exchange(context_.cluster, std::move(next));
  const view& cluster = context_.cluster;
  if (before.self.phase != member_phase::draining) lost_before_drain_ = all_lost();
  sender_.observe();
  const bool has_return = sides_.observe();
  if (has_return && sides_.is_larger()) {
    held_.end_doubt();
  } else if (has_return || (before.is_isolated && !cluster.is_isolated)) {
    begin_doubt();
  }
  if (std::exchange(planned_ring_, cluster.ring_checksum) != cluster.ring_checksum && held_.plan())
    survey_.renew_patience();
  survey_.observe();
}

void machine::on_declared_failed() {
  // The other copies might be lost before they reach us, so we can't wait for them to report this.
  held_.report_loss_everywhere();
  if (sides_.is_healing() && sides_.is_larger()) return;
  // The other side may send us requests before we have seen any of its members return.
  const bool awaits_returns = sides_.has_lost_peers() && !sides_.is_healing();
  begin_doubt(awaits_returns ? context_.now + 2 * context_.bounds.pause : instant{});
}

void machine::begin_doubt(instant earliest_end) {
  held_.begin_doubt();
  survey_.restart(earliest_end);
  survey_.renew_patience();
}

std::optional<std::string> machine::respond(topic kind, const std::string& from,
                                            const std::string& query) {
  if (pb::Poll poll; kind == topic::survey && poll.ParseFromString(query))
    return survey_.on_poll(from, poll).SerializeAsString();
  if (pb::Offer offer; kind == topic::offer && offer.ParseFromString(query))
    return receiver_.on_offer(from, offer).SerializeAsString();
  if (pb::Chunk chunk; kind == topic::chunk && chunk.ParseFromString(query)) {
    survey_.renew_patience();
    return receiver_.on_chunk(chunk).SerializeAsString();
  }
  return std::nullopt;
}

void machine::on_result(std::uint64_t id, const query_result& result) {
  sender_.on_result(id, result);
  survey_.on_result(id, result);
}

std::vector<call> machine::advance() {
  sender_.advance();
  survey_.advance();
  return std::exchange(context_.calls, {});
}

instant machine::next_deadline() const {
  instant next = context_.now + context_.bounds.pause / 4;
  if (leave_deadline_ > context_.now) next = std::min(next, *leave_deadline_);
  return std::min({next, sender_.next_deadline(), survey_.next_deadline()});
}

/// It is pointless to wait if no member takes keys, and none is about to.
bool machine::has_given_up_leave() const {
  const auto is_joining = [](const auto& each) {
    return each.second.phase == member_phase::joining;
  };
  return leave_deadline_ &&
         (context_.now >= *leave_deadline_ ||
          (held_.ring_is_empty() && sender_.is_idle() && survey_.has_no_senders() &&
           std::ranges::none_of(context_.cluster.peers, is_joining)));
}

progress machine::status() const {
  if (context_.cluster.self.phase != member_phase::draining)
    return {sender_.is_idle() && !held_.needs_conclusion(), 0};
  const std::uint64_t lost = all_lost() - lost_before_drain_;
  if (has_given_up_leave())
    return {true, lost + context_.objects.size() + sender_.objects_in_transit()};
  const bool has_homeless = held_.ring_is_empty() && context_.objects.size() > 0;
  return {sender_.is_idle() && !held_.has_segments(context_.self) && !has_homeless &&
              survey_.has_no_senders(),
          lost};
}

}  // namespace lifering::handoff_detail
