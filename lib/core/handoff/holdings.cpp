#include "handoff/holdings.hpp"

#include <algorithm>
#include <utility>

#include "base/run_catching.hpp"

namespace lifering::handoff_detail {

// Which segments are open.

bool holdings::plan() {
  outbox_.clear();
  awaited_ = 0;
  bool awaits_more = false;
  std::set<std::string_view> owners;
  for (std::uint32_t segment = 0; segment < copies_.size(); ++segment) {
    const std::string_view owner = context_.cluster.owner_of(segment);
    const standing state = copies_[segment].state;
    const bool was_awaited = awaits(segment);
    owned_[segment] = owner == context_.self;
    if (awaits(segment)) ++awaited_;
    awaits_more = awaits_more || (awaits(segment) && !was_awaited);
    set_state(segment, state);
    if (owner.empty()) continue;
    owners.insert(owner);
    if (state != standing::absent && !owned_[segment])
      outbox_[std::string(owner)].push_back(segment);
  }
  owners_ = {owners.begin(), owners.end()};
  return awaits_more;
}

void holdings::set_state(std::uint32_t segment, standing state) {
  if (awaits(segment)) --awaited_;
  copies_[segment].state = state;
  if (awaits(segment)) ++awaited_;
  gate& entrance = context_.objects.gates[segment];
  const bool opens = owned_[segment] && state == standing::held;
  if (opens != entrance.is_open()) opens ? entrance.open() : static_cast<void>(entrance.close());
}

void holdings::begin_doubt() {
  is_doubting_ = true;
  for (std::uint32_t segment = 0; segment < copies_.size(); ++segment) {
    if (copies_[segment].state == standing::held) set_state(segment, standing::doubted);
  }
}

void holdings::end_doubt() {
  is_doubting_ = false;
  for (std::uint32_t segment = 0; segment < copies_.size(); ++segment) {
    if (copies_[segment].state == standing::doubted) set_state(segment, standing::held);
  }
}

void holdings::report_loss_everywhere() {
  for (gate& each : context_.objects.gates)
    each.lost_at = context_.now;
}

void holdings::conclude(const segment_list& moving, const side& witnesses) {
  forget_origins();
  is_doubting_ = false;
  const auto origin = witnesses.empty() ? nullptr : std::make_shared<const side>(witnesses);
  std::size_t created = 0;
  for (std::uint32_t segment = 0; segment < copies_.size(); ++segment) {
    copy& ours = copies_[segment];
    if (ours.state != standing::doubted && !awaits(segment)) continue;
    if (std::ranges::find(moving, segment) != moving.end()) continue;
    if (ours.state == standing::absent) {
      ours.created_at = context_.now;
      ours.origin = origin;
      context_.objects.gates[segment].lost_at = context_.now;
      context_.objects.gates[segment].set_used(false);
      ++created;
    }
    set_state(segment, standing::held);
  }
  context_.counts.segments_created += created;
  if (created > 0) context_.notices.push_back({notice::cause::no_holder, created});
}

// Where a copy comes from.

void holdings::forget_origins() {
  if (std::exchange(our_side_, sides_.current()) == sides_.current()) return;
  for (copy& each : copies_)
    each.origin.reset();
}

const std::shared_ptr<const side>& holdings::side_of_copy(std::uint32_t segment) {
  forget_origins();
  return copies_[segment].origin ? copies_[segment].origin : our_side_;
}

// Segments that leave.

pb::Transfer holdings::pack(const std::string& owner, const segment_list& urgent) {
  pb::Transfer transfer;
  std::size_t size = 0;
  const auto is_full = [&] {
    return size >= context_.bounds.transfer || (size > 0 && !context_.has_time());
  };
  for (const std::uint32_t segment : urgent) {
    if (!is_full() && segment < copies_.size() && context_.cluster.owner_of(segment) == owner)
      pack_segment(segment, transfer, size);
  }
  std::deque<std::uint32_t>& queue = outbox_.at(owner);
  for (std::size_t left = queue.size(); left > 0 && !is_full(); --left) {
    if (!pack_segment(queue.front(), transfer, size)) queue.push_back(queue.front());
    queue.pop_front();
  }
  if (queue.empty()) outbox_.erase(owner);
  return transfer;
}

/// Returns false if the segment must wait for another transfer.
bool holdings::pack_segment(std::uint32_t segment, pb::Transfer& transfer, std::size_t& size) {
  if (copies_[segment].state == standing::absent) return true;
  const side& members = *side_of_copy(segment);
  if (size > 0 && !std::ranges::equal(members, transfer.side())) return false;
  gate& entrance = context_.objects.gates[segment];
  pb::Transfer::Segment packed;
  std::size_t bytes = 0;
  const auto add = [&](std::string_view key, instant used_at, const auto& save) {
    std::string value;
    result<> saved = base::run_catching([&] { value = save(); });
    if (value.size() > std::min(context_.bounds.object, context_.bounds.segment - bytes))
      saved = failure(errc::message_too_large,
                      "it is too large, with " + std::to_string(value.size()) + " bytes");
    if (!saved) {
      entrance.lost_at = context_.now;
      return context_.note_loss({notice::cause::bad_object, 1, std::string(key), saved.message()});
    }
    bytes = std::min(bytes + key.size() + value.size(), context_.bounds.segment);
    pb::Transfer::Object& object = *packed.add_objects();
    object.set_key(std::string(key));
    object.set_value(std::move(value));
    object.set_used_at(used_at.count());
  };
  if (!context_.objects.take(segment, add)) return false;
  packed.set_number(segment);
  packed.set_created_at(copies_[segment].created_at.count());
  packed.set_lost_at(entrance.lost_at.load().count());
  packed.set_was_used(entrance.close());
  if (size == 0) transfer.mutable_side()->Add(members.begin(), members.end());
  size += packed.ByteSizeLong();
  *transfer.add_segments() = std::move(packed);
  set_state(segment, standing::absent);
  return true;
}

std::size_t holdings::abandon(const std::string& owner) {
  const auto queue = outbox_.extract(owner);
  if (!queue) return 0;
  std::size_t objects = 0;
  for (const std::uint32_t segment : queue.mapped()) {
    if (copies_[segment].state != standing::absent) objects += context_.objects.discard(segment);
    set_state(segment, standing::absent);
  }
  return objects;
}

// Segments that arrive.

std::size_t holdings::install(const pb::Transfer& transfer, milliseconds clock_offset) {
  forget_origins();
  const auto origin = std::make_shared<const side>(transfer.side().begin(), transfer.side().end());
  const bool is_foreign = !overlap(*origin, *our_side_);
  const auto local = [&](std::int64_t time) {
    return std::min(peer_time(time) + clock_offset, context_.now);
  };
  std::size_t failed = 0;
  for (const pb::Transfer::Segment& theirs : transfer.segments()) {
    const std::uint32_t segment = theirs.number();
    gate& entrance = context_.objects.gates[segment];
    const bool is_duplicate = copies_[segment].state != standing::absent;
    const pedigree rank{*origin, local(theirs.created_at()), theirs.was_used()};
    if (!is_duplicate) entrance.lost_at = local(theirs.lost_at());
    if (!is_duplicate || !keeps_own_copy(theirs, rank, local(theirs.lost_at()))) {
      copies_[segment].created_at = rank.created_at;
      copies_[segment].origin = is_foreign || is_duplicate ? origin : nullptr;
      entrance.set_used(rank.was_used);
      for (const pb::Transfer::Object& each : theirs.objects()) {
        const result<> restored = base::run_catching([&] {
          context_.objects.put(segment, each.key(), each.value(), local(each.used_at()));
        });
        if (restored) continue;
        entrance.lost_at = context_.now;
        context_.note_loss({notice::cause::bad_object, 1, each.key(), restored.message()});
        ++failed;
      }
    }
    set_state(segment, is_doubting_ && !is_duplicate ? standing::doubted : standing::held);
    const std::string_view owner = context_.cluster.owner_of(segment);
    if (!owned_[segment] && !owner.empty()) outbox_[std::string(owner)].push_back(segment);
  }
  context_.note_loss({notice::cause::duplicates, std::exchange(outranked_objects_, 0)});
  return failed;
}

bool holdings::keeps_own_copy(const pb::Transfer::Segment& theirs, const pedigree& rank,
                              instant lost_at) {
  const std::uint32_t segment = theirs.number();
  gate& entrance = context_.objects.gates[segment];
  const pedigree ours{*side_of_copy(segment), copies_[segment].created_at, entrance.close()};
  const bool keeps = !rank.outranks(ours);
  // A copy that was never used has nothing to lose, but may have replaced one that had.
  const bool loses_writes = keeps ? rank.was_used : ours.was_used;
  entrance.lost_at = loses_writes ? context_.now : std::max(entrance.lost_at.load(), lost_at);
  outranked_objects_ +=
      keeps ? static_cast<std::size_t>(theirs.objects_size()) : context_.objects.discard(segment);
  return keeps;
}

}  // namespace lifering::handoff_detail
