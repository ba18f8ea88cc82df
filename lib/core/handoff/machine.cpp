#include "handoff/machine.hpp"

#include <algorithm>

namespace lifering::handoff_detail {

// The cluster.

void machine::set_time(instant now, std::uint64_t wall_time) {
  const bool was_paused = now >= open_until();
  const instant before = std::exchange(context_.now, now);
  context_.wall_time = wall_time;
  context_.has_deferred_work = false;
  if (!was_paused) return;
  context_.resumed_at = now;
  on_silence(before);
}

void machine::observe(view next) {
  for (const auto& [name, peer] : next.peers)
    next.failed_zones.erase(peer.zone);  // We are in contact with it.
  const view before = std::exchange(context_.cluster, std::move(next));
  const view& cluster = context_.cluster;
  if (before.self.phase != member_phase::draining) lost_before_drain_ = all_lost();
  const roster::news news = roster_.observe();
  links_.observe();
  intake_.observe();
  legacy_sender_.observe();
  survey_.observe(news);
  // An isolation is noticed only after a while.
  if (!before.is_isolated && cluster.is_isolated)
    connected_at_ = context_.now - 2 * context_.bounds.pause;
  if (before.is_isolated != cluster.is_isolated) on_silence(connected_at_);
  if (news.has_return) on_return();
  if (std::exchange(planned_ring_, cluster.ring_checksum) != cluster.ring_checksum) {
    mover_.on_new_ring();
    held_.plan(before);
  }
  mirror_.replan();
}

void machine::on_silence(instant since) {
  held_.distrust(trust::paused, 1);
  survey_.on_silence(since);
}

/// The larger side's copies prevail, so it keeps serving.
void machine::on_return() {
  const bool is_larger = roster_.is_larger();
  if (is_larger) held_.revise(trust::doubted, trust::unsure);
  held_.distrust(is_larger ? trust::unsure : trust::doubted, roster_.side());
  survey_.on_doubt();
}

void machine::on_declared_failed() {
  // The other copies might be lost before they reach us, so we can't wait for them to report this.
  held_.report_loss_everywhere();
  if (roster_.is_healing()) return on_return();
  held_.distrust(trust::doubted, 1);
  // The other side may send us requests before we have seen any of its members return.
  survey_.on_doubt(context_.now + 2 * context_.bounds.pause);
}

void machine::stop(bool announces) {
  for (std::uint32_t segment = 0; announces && segment < held_.size(); ++segment) {
    gate& entrance = context_.objects.gates[segment];
    entrance.reason = handoff_departure::suspended;
    if (entrance.is_active.exchange(false)) context_.objects.announce(segment);
  }
  held_.read_journal(/*closes=*/true);
  mirror_.fail_commits(failure(errc::stopped, "this member or its handoff map has stopped"));
}

// Queries and links.

std::optional<std::string> machine::respond(topic kind, const std::string& from,
                                            const std::string& query) {
  if (pb::Poll poll; kind == topic::survey && poll.ParseFromString(query)) {
    links_.on_poll_from(from);
    return survey_.on_poll(from, poll).SerializeAsString();
  }
  if (pb::Offer offer; kind == topic::offer && offer.ParseFromString(query))
    return legacy_receiver_.on_offer(from, offer).SerializeAsString();
  if (pb::Chunk chunk; kind == topic::chunk && chunk.ParseFromString(query))
    return legacy_receiver_.on_chunk(chunk).SerializeAsString();
  return std::nullopt;
}

void machine::on_result(std::uint64_t id, const query_result& result) {
  links_.on_result(id, result);
  survey_.on_result(id, result);
  legacy_sender_.on_result(id, result);
}

std::uint64_t machine::on_accepted() {
  intake_.on_accepted(++context_.last_id);
  return context_.last_id;
}

void machine::on_frame(std::uint64_t link, std::string_view bytes) {
  links_.on_frame(link, bytes);
  intake_.on_frame(link, bytes);
}

void machine::on_closed(std::uint64_t link) {
  links_.on_closed(link);
  intake_.on_closed(link);
}

void machine::on_reply(link& from, const pb::Reply& reply, const std::vector<receipt>& proven) {
  mirror_.on_reply(from, reply, proven);
  mover_.on_reply(from, reply, proven);
  audit_.on_reply(from, reply);
}

void machine::on_down(const link& from, const std::vector<receipt>& unproven) {
  mirror_.on_down(from);
  mover_.on_down(unproven);
}

// Time.

void machine::advance() {
  held_.read_journal();
  if (intake_.take_new_evidence()) survey_.on_evidence();
  survey_.advance();
  // Time is short in a heal, so what requests wait for comes first, here and on other members.
  held_.merge_awaited();
  audit_.advance();
  mover_.advance();
  held_.advance();
  if (roster_.is_healing() && held_.awaited() == 0) roster_.end_heal();
  legacy_sender_.advance();
  legacy_receiver_.advance();
  mirror_.advance();
  intake_.advance();
  links_.advance();
}

instant machine::next_deadline() const {
  if (context_.has_deferred_work || held_.has_new_wait) return context_.now;
  instant next = context_.now + context_.bounds.pause / 4;
  if (leave_deadline_ > context_.now) next = std::min(next, *leave_deadline_);
  if (held_.has_loose_backup) next = std::min(next, context_.now + retry_delay);
  return std::min({next, links_.next_deadline(), mirror_.next_deadline(), mover_.next_deadline(),
                   audit_.next_deadline(), survey_.next_deadline(),
                   legacy_sender_.next_deadline()});
}

// Status.

/// It is pointless to wait if no member takes keys, and none is about to.
bool machine::has_given_up_leave() const {
  const auto is_joining = [](const auto& each) {
    return each.second.phase == member_phase::joining;
  };
  return leave_deadline_ &&
         (context_.now >= *leave_deadline_ ||
          (held_.ring_is_empty() && mover_.is_idle() && survey_.has_no_senders() &&
           std::ranges::none_of(context_.cluster.peers, is_joining)));
}

progress machine::status() const {
  progress state{.is_in_last_zone = context_.has_backups && context_.cluster.is_in_last_zone()};
  std::size_t unsent = context_.objects.size();
  bool has_copies = false;
  for (std::uint32_t segment = 0; segment < held_.size(); ++segment) {
    const slot& at = held_[segment];
    const gate& entrance = context_.objects.gates[segment];
    if (at.stored) (at.has_backup() ? state.kept_objects : unsent) += at.stored->objects.size();
    has_copies |= at.transit != 0 || (at.holds() && !held_.ring_is_empty());
    if (!context_.has_backups || !at.live || entrance.confirmed != 0) continue;
    ++state.unprotected_segments;
    state.unprotected_objects += entrance.entries;
  }
  const bool is_idle = mover_.is_idle() && legacy_sender_.is_idle();
  if (context_.cluster.self.phase != member_phase::draining) {
    state.is_settled = is_idle && held_.awaited() == 0 && !held_.has_work() && !mirror_.is_behind();
    return state;
  }
  state.lost_in_drain = all_lost() - lost_before_drain_;
  if (has_given_up_leave()) {
    state.lost_in_drain += unsent;
    state.is_settled = true;
  } else {
    state.is_settled = is_idle && !has_copies && unsent == 0 && survey_.has_no_senders() &&
                       links_.is_idle() && !audit_.has_needed_backup();
  }
  return state;
}

}  // namespace lifering::handoff_detail
