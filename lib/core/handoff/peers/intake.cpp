#include "handoff/peers/intake.hpp"

#include <algorithm>
#include <utility>

#include "handoff/peers/codec.hpp"

namespace lifering::handoff_detail {
namespace {

/// While a large frame arrives, we reply this often, so that its sender doesn't take us for silent.
constexpr milliseconds progress_interval{100};

void mark(pb::Reply::Mark& out, std::uint32_t segment, std::uint64_t number) {
  out.set_segment(segment);
  out.set_number(number);
}

}  // namespace

void intake::observe() {
  for (auto each = sessions_.begin(); each != sessions_.end();) {
    const auto& [id, from] = *each++;
    if (from.process != 0 && roster_.name_of(from.process) == nullptr) close(id);
  }
}

void intake::close(std::uint64_t id) {
  context_.actions.push_back({link_action::verb::close, id});
  on_closed(id);
}

void intake::on_closed(std::uint64_t id) {
  if (sessions_.erase(id) == 0) return;
  for (std::uint32_t segment = 0; segment < held_.size(); ++segment) {
    if (held_[segment].session == id) held_[segment].session = 0;
  }
  held_.has_loose_backup = true;
}

void intake::on_progress(std::uint64_t id) {
  const auto found = sessions_.find(id);
  if (found == sessions_.end() || found->second.process == 0) return;
  found->second.heard_at = context_.now;
  found->second.owes_reply |= context_.now >= found->second.replied_at + progress_interval;
}

void intake::on_frame(std::uint64_t id, std::string_view bytes) {
  const auto found = sessions_.find(id);
  if (found == sessions_.end()) return;
  session& from = found->second;
  pb::Batch& batch = arriving_.renew();
  if (!batch.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return close(id);
  if (from.process == 0) {
    from.process = process_of(batch.name(), batch.epoch());
    if (batch.tag() != context_.tag || roster_.name_of(from.process) == nullptr) return close(id);
  }
  from.heard_at = context_.now;
  from.clock.observe(batch.sent_at(), context_.now);
  for (pb::Batch::Item& each : *batch.mutable_items()) {
    if (!handle(id, from, each)) return close(id);
  }
  from.reply.set_batches(from.reply.batches() + 1);
  from.owes_reply = true;
}

/// Returns false if the item is invalid.
bool intake::handle(std::uint64_t id, session& from, pb::Batch::Item& item) {
  using kind = pb::Batch::Item;
  const std::uint32_t segment = std::max(
      {item.copy().segment(), item.change().segment(), item.detached(), item.question().segment()});
  if (segment >= held_.size()) return false;
  switch (item.kind_case()) {
    case kind::kObject:
      from.arriving_bytes += item.object().key().size() + item.object().value().size();
      from.arriving.apply(decode(*item.mutable_object(), from.clock, context_.now));
      return from.arriving_bytes <= 2 * context_.bounds.segment;
    case kind::kCopy:
      on_copy(id, from, item.copy());
      break;
    case kind::kChange:
      on_change(id, decode(*item.mutable_change(), from.clock, context_.now));
      break;
    case kind::kDetached:
      if (held_[segment].session == id) held_.detach(segment);
      break;
    case kind::kQuestion:
      on_question(from, item.question());
      break;
    case kind::KIND_NOT_SET:
      break;
  }
  return true;
}

void intake::on_copy(std::uint64_t id, session& from, const pb::Copy& last) {
  const std::uint32_t segment = last.segment();
  copy content = std::exchange(from.arriving, {});
  from.arriving_bytes = 0;
  content.past = decode(last, from.clock, context_.now);
  if (last.role() == pb::Copy::BACKUP || last.role() == pb::Copy::RENEWAL)
    return on_backup(id, from, last, std::move(content));
  if (!held_[segment].is_owned) return from.reply.add_refused(segment);
  const bool is_token = last.role() == pb::Copy::TOKEN;
  if (is_token) context_.counts.received += content.objects.size();
  from.has_sent_token = true;
  has_new_evidence_ |= !is_token;
  from.reply.set_failed(from.reply.failed() + held_.receive(segment, std::move(content), is_token));
}

void intake::on_backup(std::uint64_t id, session& from, const pb::Copy& last, copy&& content) {
  const std::uint32_t segment = last.segment();
  slot& at = held_[segment];
  const version_vector none;
  const version_vector& kept = at.stored ? at.stored->past.clock : none;
  // A holder that lacks changes which we have has been replaced, and must merge them first.
  if (!context_.has_backups || at.holds() || !content.past.clock.covers(kept))
    return mark(*from.reply.add_not_kept(), segment, last.generation());
  // One with another ring may have replaced a holder that is still alive for us.
  if (last.owner() != context_.cluster.owner_of(segment))
    return mark(*from.reply.add_too_early(), segment, last.generation());
  if (last.role() == pb::Copy::RENEWAL) {
    if (!kept.covers(content.past.clock))
      return mark(*from.reply.add_incomplete(), segment, last.generation());
    if (at.stored) content.objects = std::move(at.stored->objects);
  }
  held_.detach(segment);
  held_.touch(segment);
  content.past.clock.confirm(UINT64_MAX);
  at.stored = std::make_unique<copy>(std::move(content));
  at.session = id;
  at.feeder = from.process;
  at.generation = last.generation();
}

void intake::on_change(std::uint64_t id, change&& made) {
  slot& at = held_[made.segment];
  if (at.session != id || at.stored->past.clock.covers(made.at)) return;
  held_.touch(made.segment);
  at.stored->past.add(made, context_.erasure_horizon());
  at.stored->past.clock.confirm(made.at.stamp);
  at.stored->apply(std::move(made));
}

void intake::on_question(session& from, const pb::Question& question) {
  const std::uint32_t segment = question.segment();
  const slot& at = held_[segment];
  if (!at.is_owned || !at.live || at.stored) return;
  const gate& entrance = context_.objects.gates[segment];
  version_vector ours = at.live->past.clock;
  if (entrance.stamp > ours.last_stamp()) ours.add(dot{entrance.term, entrance.stamp});
  if (!ours.covers(decode(question.clock()))) return from.reply.add_wanted(segment);
  if (at.live->belief == trust::sure && mirror_.needs_no_other_backup(segment))
    mark(*from.reply.add_redundant(), segment, question.revision());
}

void intake::advance() {
  for (const holdings::detachment& each : std::exchange(held_.detachments, {})) {
    const auto found = sessions_.find(each.session);
    if (found == sessions_.end()) continue;
    mark(*found->second.reply.add_not_kept(), each.segment, each.generation);
    found->second.owes_reply = true;
  }
  for (auto each = sessions_.begin(); each != sessions_.end();) {
    auto& [id, from] = *each++;
    if (context_.time_since(from.heard_at) >= 3 * links::heartbeat) {
      close(id);
      continue;
    }
    if (!std::exchange(from.owes_reply, false)) continue;
    if (std::exchange(from.has_sent_token, false)) {
      for (const std::uint32_t segment : context_.objects.awaited()) {
        if (!held_[segment].is_token && from.reply.urgent_size() < max_listed)
          from.reply.add_urgent(segment);
      }
    }
    context_.actions.push_back({link_action::verb::send, id, from.reply.SerializeAsString()});
    const std::uint64_t batches = from.reply.batches();
    from.reply.Clear();
    from.reply.set_batches(batches);
    from.replied_at = context_.now;
  }
}

}  // namespace lifering::handoff_detail
