#include "handoff/peers/audit.hpp"

#include <algorithm>
#include <set>
#include <utility>

#include "handoff/peers/codec.hpp"

namespace lifering::handoff_detail {

void audit::advance() {
  constexpr milliseconds max_interval{250};
  // Asking must leave the links and the CPU to the moves, which settle most questions.
  constexpr std::size_t questions_per_millisecond = 16;
  if (std::exchange(held_.has_loose_backup, false)) {
    interval_ = 2 * retry_delay;
    next_at_ = std::min(next_at_, std::max(context_.now + interval_, earliest_));
  }
  if (context_.now < next_at_) return;
  next_at_ = instant::max();
  std::map<const link*, bool> is_idle;  // A link that is busy may still carry the last questions.
  std::size_t asked = 0;
  for (std::uint32_t segment = 0; segment < held_.size(); ++segment) {
    const slot& at = held_[segment];
    if (!at.has_backup() || at.session != 0 || at.live) continue;
    const std::string_view name = context_.cluster.owner_of(segment);
    if (!context_.cluster.peers.contains(name)) continue;
    link& owner = links_.need(name);
    if (!review(segment, owner)) continue;
    next_at_ = context_.now + interval_;
    if (!is_idle.try_emplace(&owner, owner.is_up && owner.backlog == 0).first->second) continue;
    pb::Question& question = *links_.add(owner, 0).mutable_question();
    question.set_segment(segment);
    question.set_revision(at.revision);
    encode(at.stored->past.clock, *question.mutable_clock());
    ++asked;
  }
  earliest_ =
      context_.now + std::min(milliseconds(asked / questions_per_millisecond), 2 * max_interval);
  next_at_ = std::max(next_at_, earliest_);
  held_.has_loose_backup = false;
  interval_ = std::min(2 * interval_, max_interval);
}

bool audit::review(std::uint32_t segment, link& owner) {
  if (owner.can == link::ability::unknown || owner.can == link::ability::current) return true;
  // A process that fails with an exception destroys its map before its peers miss it.
  const slot& at = held_[segment];
  const bool has_had_it = at.feeder == owner.process || at.given_to == owner.process;
  if (owner.can == link::ability::no_map && has_had_it &&
      context_.cluster.self.phase != member_phase::draining)
    return false;
  // Version 0.2 can't merge, so it gets a backup only in place of its failed holder's token.
  if (owner.can == link::ability::legacy && roster_.has_failed(at.feeder)) {
    held_.promote(segment);
  } else {
    held_.drop_stored(segment);
  }
  return false;
}

void audit::on_reply(const link& from, const pb::Reply& reply) {
  for (const pb::Reply::Mark& each : reply.redundant()) {
    if (each.segment() >= held_.size()) continue;
    const slot& at = held_[each.segment()];
    if (at.has_backup() && !at.live && at.revision == each.number())
      held_.drop_stored(each.segment());
  }
  for (const std::uint32_t segment : reply.wanted()) {
    if (segment >= held_.size() || context_.cluster.owner_of(segment) != from.name) continue;
    held_[segment].shown_to = 0;
    mover_.show(segment);
  }
}

bool audit::has_needed_backup() const {
  for (std::uint32_t segment = 0; segment < held_.size(); ++segment) {
    if (!held_[segment].has_backup()) continue;
    const std::string_view owner = context_.cluster.owner_of(segment);
    if (context_.cluster.peers.contains(owner) && !mover_.is_cut_off_from(owner)) return true;
  }
  return false;
}

}  // namespace lifering::handoff_detail
