#include "handoff/peers/mover.hpp"

#include <algorithm>
#include <utility>

namespace lifering::handoff_detail {

void mover::show(std::uint32_t segment) {
  if (!held_[segment].has_backup()) return;
  held_[segment].is_wanted = true;
  held_.to_send.push_back(segment);
}

bool mover::is_due(std::uint32_t segment, std::string_view owner) const {
  if (segment >= held_.size() || context_.cluster.owner_of(segment) != owner) return false;
  const slot& at = held_[segment];
  if (at.holds()) return true;
  const link* const to = links_.find(owner);
  return at.has_backup() && at.is_wanted && !at.is_being_shown && to != nullptr &&
         to->can == link::ability::current && at.shown_to != to->process;
}

/// Returns false if the segment must wait.
bool mover::prepare(std::uint32_t segment) {
  if (!held_[segment].live) return true;
  held_.read_journal();
  return !mirror_.is_committing(segment) && held_.seal(segment);
}

std::optional<std::uint32_t> mover::next_for(const std::string& owner, segment_list& urgent,
                                             std::size_t& budget) {
  queue& waiting = queues_.at(owner);
  if (context_.now < waiting.paused_until) return std::nullopt;
  while (!urgent.empty() && context_.may_continue()) {
    const std::uint32_t segment = urgent.back();
    urgent.pop_back();
    if (is_due(segment, owner) && prepare(segment)) return segment;
  }
  while (budget > 0 && !waiting.segments.empty() && context_.may_continue()) {
    --budget;
    const std::uint32_t segment = waiting.segments.front();
    waiting.segments.pop_front();
    if (!is_due(segment, owner)) continue;
    if (prepare(segment)) return segment;
    waiting.segments.push_back(segment);
  }
  return std::nullopt;
}

void mover::advance() {
  for (const std::uint32_t segment : std::exchange(held_.to_send, {})) {
    const std::string_view owner = context_.cluster.owner_of(segment);
    if (!context_.cluster.peers.contains(owner)) continue;
    if (held_[segment].holds() || held_[segment].has_backup())
      queues_[std::string(owner)].segments.push_back(segment);
  }
  // A pause can outlast the ring that it was for, and then its member.
  std::erase_if(queues_,
                [this](const auto& each) { return !context_.cluster.peers.contains(each.first); });
  std::vector<std::pair<link*, std::size_t>> turns;  // Each link with its budget.
  for (auto& [owner, waiting] : queues_) {
    link& to = links_.need(owner);
    // That owner serves its keys without our objects, so they must never be used again.
    if (to.can == link::ability::no_map) abandon(owner, /*keeps=*/false, "it has no such map");
    if (is_cut_off_from(owner)) abandon(owner, /*keeps=*/true, "it doesn't respond over TCP");
    turns.emplace_back(&to, waiting.segments.size());
  }
  // A peer names its urgent segments only when it gets one, so no link may wait for the others.
  while (!turns.empty()) {
    std::erase_if(turns, [this](auto& turn) {
      auto& [to, budget] = turn;
      const auto segment = to->has_room() ? next_for(to->name, to->urgent, budget) : std::nullopt;
      if (segment) send(*segment, *to);
      return !segment;
    });
  }
  std::erase_if(queues_, [this](const auto& each) {
    return each.second.segments.empty() && context_.now >= each.second.paused_until;
  });
}

instant mover::next_deadline() const {
  instant next = held_.to_send.empty() ? instant::max() : context_.now;
  for (const auto& [owner, waiting] : queues_) {
    if (waiting.paused_until > context_.now) next = std::min(next, waiting.paused_until);
  }
  return next;
}

bool mover::is_cut_off_from(std::string_view owner) const {
  const link* const to = links_.find(owner);
  return to != nullptr && to->awaited_since &&
         context_.time_since(*to->awaited_since) >= max_silence;
}

void mover::send(std::uint32_t segment, link& to) {
  slot& at = held_[segment];
  links_.add(to, segment, at.is_token ? pb::Copy::TOKEN : pb::Copy::EVIDENCE, *at.stored);
  if (at.is_token) {
    ++in_transit_;
    links::expect(to, {receipt::subject::token, segment, held_.begin_transit(segment, to.process),
                       at.stored->objects.size()});
  } else {
    at.is_wanted = false;
    at.is_being_shown = true;
    links::expect(to, {receipt::subject::evidence, segment, at.revision, 0});
  }
}

void mover::on_reply(const link& from, const pb::Reply& reply, const std::vector<receipt>& proven) {
  context_.lost_by_peers += reply.failed();
  segment_list refused(reply.refused().begin(), reply.refused().end());
  std::ranges::sort(refused);
  if (!refused.empty()) pause(from.name);
  for (const receipt& each : proven) {
    slot& at = held_[each.segment];
    const bool was_refused = std::ranges::binary_search(refused, each.segment);
    if (each.what == receipt::subject::token) end_transit(each, was_refused, !was_refused);
    if (each.what != receipt::subject::evidence) continue;
    at.is_being_shown = false;
    if (!was_refused && at.revision == each.number) at.shown_to = from.process;
  }
}

void mover::on_down(const std::vector<receipt>& unproven) {
  for (const receipt& each : unproven) {
    if (each.what == receipt::subject::token) end_transit(each, false, false);
    if (each.what == receipt::subject::evidence) held_[each.segment].is_being_shown = false;
  }
}

void mover::end_transit(const receipt& sent, bool was_refused, bool was_accepted) {
  --in_transit_;
  if (was_accepted) context_.counts.sent += sent.amount;
  if (held_.end_transit(sent.segment, sent.number, was_refused) && was_accepted &&
      !context_.has_backups)
    held_.drop_stored(sent.segment);
}

void mover::abandon(const std::string& owner, bool keeps, const char* reason) {
  std::size_t lost = 0;
  std::erase_if(queues_.at(owner).segments, [&](std::uint32_t segment) {
    if (!held_[segment].holds()) return true;
    if (!held_.seal(segment)) return false;
    lost += held_[segment].stored->objects.size();
    held_.end_transit(segment, held_.begin_transit(segment, 0), /*was_refused=*/false);
    if (!keeps) held_.drop_stored(segment);
    return true;
  });
  context_.note_loss({notice::cause::undelivered, lost, owner, reason});
}

}  // namespace lifering::handoff_detail
