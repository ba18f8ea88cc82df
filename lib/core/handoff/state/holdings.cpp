#include "handoff/state/holdings.hpp"

#include <algorithm>
#include <utility>

#include "base/run_catching.hpp"

namespace lifering::handoff_detail {
namespace {

/// A heal has several signs. A copy that has met another since the first needn't close again.
constexpr milliseconds heal_time{5000};

}  // namespace

// Which segments are open.

void holdings::plan(const view& before) {
  to_send.clear();
  std::set<std::string_view> owners;
  for (std::uint32_t segment = 0; segment < size(); ++segment) {
    slot& at = slots_[segment];
    const std::string_view owner = context_.cluster.owner_of(segment);
    if (!owner.empty()) owners.insert(owner);
    const bool was_owned = std::exchange(at.is_owned, owner == context_.self);
    if (at.live && !was_owned) at.live->capturing.reset();
    update(segment);
    if (at.is_owned && !was_owned) {
      const std::string_view former = before.owner_of(segment);
      at.wants_backups = !former.empty() && !context_.cluster.peers.contains(former);
    }
  }
  owners_ = {owners.begin(), owners.end()};
  has_loose_backup = true;
}

/// Derives everything else from a slot's copies and its owner.
void holdings::update(std::uint32_t segment) {
  slot& at = slots_[segment];
  gate& entrance = context_.objects.gates[segment];
  const bool is_active = at.is_owned && at.live && at.live->belief <= trust::unsure;
  const bool is_unmerged = at.is_owned && (at.is_token || (at.live && at.stored));
  is_unmerged ? void(unmerged_.insert(segment)) : void(unmerged_.erase(segment));
  if (!at.is_owned && at.holds()) to_send.push_back(segment);
  entrance.is_unsure = at.live && at.live->belief != trust::sure;
  if (at.live) at.live->has_rival &= at.live->belief == trust::unsure;
  entrance.is_open = is_active && !is_unmerged && !at.live->has_rival;
  if (entrance.is_open && at.live->capturing) at.live->capturing->is_final = false;
  if (entrance.is_active != is_active) {
    const bool has_moved = !at.is_owned && !context_.cluster.owner_of(segment).empty();
    entrance.reason = has_moved ? handoff_departure::moved : handoff_departure::suspended;
    entrance.is_active = is_active;
    context_.objects.announce(segment);
  }
  if (at.needs_survey() == (at.wait != 0)) return;
  at.wait = at.needs_survey() ? ++context_.last_id : 0;
  at.waiting_since = context_.now;
  at.wants_backups = false;
  at.wait != 0 ? ++awaited_ : --awaited_;
  has_new_wait |= at.wait != 0;
}

void holdings::set_belief(std::uint32_t segment, trust belief) {
  slot& at = slots_[segment];
  const bool was_trusted = at.live->is_trusted();
  at.live->belief = belief;
  update(segment);
  if (!was_trusted && at.live->is_trusted()) observer_->on_trusted(segment);
}

void holdings::distrust(trust belief, std::uint32_t side) {
  for (std::uint32_t segment = 0; segment < size(); ++segment) {
    slot& at = slots_[segment];
    if (belief > trust::unsure && (at.is_token || at.transit != 0)) {
      at.stored->past.is_doubted = true;
      at.stored->past.side = side;
    }
    at.waiting_since = context_.now;
    if (!at.live) continue;
    if (belief == trust::paused) at.live->met_at.reset();
    const bool has_met = at.live->met_at > context_.now - heal_time;
    if (belief > trust::unsure && !has_met) at.live->past.side = side;
    set_belief(segment, std::max(at.live->belief, has_met ? trust::met : belief));
  }
  has_new_wait = true;
}

void holdings::revise(trust from, trust to) {
  for (std::uint32_t segment = 0; segment < size(); ++segment) {
    if (slots_[segment].live && slots_[segment].live->belief == from) set_belief(segment, to);
  }
}

void holdings::report_loss_everywhere() {
  for (std::uint32_t segment = 0; segment < size(); ++segment) {
    context_.objects.gates[segment].lost_at = context_.now;
    if (slots_[segment].stored) slots_[segment].stored->past.lost_at = context_.now;
  }
}

void holdings::set_rival(std::uint32_t segment, bool exists) {
  slots_[segment].live->has_rival = exists;
  update(segment);
}

void holdings::conclude(std::uint32_t segment) {
  slot& at = slots_[segment];
  // The merge must see our copy as it was during the fault, with its doubt and its side.
  if (at.live && at.stored) return;
  if (at.live) return set_belief(segment, trust::sure);
  if (at.stored) return promote(segment);
  ++context_.counts.segments_created;
  context_.note(
      {roster_.has_seen_failure() ? notice::cause::no_copy : notice::cause::no_holder, 1});
  begin_serving(
      segment, {.term = context_.random_id(), .created_at = context_.now, .lost_at = context_.now});
  update(segment);
  observer_->on_replaced(segment, false);
}

void holdings::promote(std::uint32_t segment) {
  slot& at = slots_[segment];
  ++context_.counts.segments_promoted;
  context_.note({notice::cause::promoted, 1});
  detach(segment);
  history& past = at.stored->past;
  past.term = context_.random_id();
  past.lost_at = context_.now;
  past.side = roster_.side();
  past.is_doubted = false;
  // A backup learns nothing of the locks that only read.
  for (auto& [key, object] : at.stored->objects)
    object.used_at = context_.now;
  at.is_token = true;
  update(segment);
}

// The changes of live copies.

void holdings::read_journal(bool closes) {
  context_.objects.take_published(changes_, commits_, closes);
  for (change& each : changes_) {
    live_copy* const live = slots_[each.segment].live.get();
    if (live == nullptr) continue;
    if (each.at.stamp != 0) {
      live->past.add(each, context_.erasure_horizon());
      observer_->on_change(each);
    }
    if (!live->capturing) continue;
    if (each.capture == live->capturing->number) --live->capturing->locked;
    add_to_capture(*live->capturing, std::move(each));
  }
  for (commit& each : commits_)
    observer_->on_commit(std::move(each));
  // Only the usual small journal is worth keeping the memory for.
  changes_.capacity() > 256 ? void(changes_ = std::vector<change>()) : changes_.clear();
  commits_.clear();
}

const history& holdings::follow(std::uint32_t segment) {
  const std::uint64_t stamp = context_.objects.follow(segment);
  read_journal();
  live_copy& live = *slots_[segment].live;
  if (stamp > live.past.clock.last_stamp()) live.past.clock.add(dot{live.past.term, stamp});
  live.past.lost_at = context_.objects.gates[segment].lost_at;
  live.past.is_doubted = live.belief > trust::unsure;
  if (!live.past.is_doubted) live.past.side = roster_.side();
  return live.past;
}

void holdings::add_to_capture(live_copy::capture& to, change&& made) const {
  const std::size_t size = made.object ? made.object->bytes.size() : 0;
  if (size > std::min(context_.bounds.object, context_.bounds.segment - to.bytes)) {
    made.error = "it is too large, with " + std::to_string(size) + " bytes";
    made.object.reset();
  } else if (!to.content.objects.contains(made.key)) {
    to.bytes += size;
  }
  made.error.empty() ? void(to.errors.erase(made.key)) : void(to.errors[made.key] = made.error);
  to.content.apply(std::move(made));
}

/// The journal has each change after the capture has begun, so the result is a consistent state.
std::optional<copy> holdings::capture(std::uint32_t segment, bool is_final) {
  slot& at = slots_[segment];
  auto& running = at.live->capturing;
  if (!running || (is_final && !running->is_final)) {
    running.reset();
    follow(segment);
    last_capture_ = std::max(last_capture_ + 1, 1U);
    running = std::make_unique<live_copy::capture>(last_capture_,
                                                   !context_.objects.gates[segment].is_open);
    running->locked = context_.objects.capture(segment, running->number, [&](change&& found) {
      if (found.modifies) observer_->on_replaced(segment, false);
      add_to_capture(*running, std::move(found));
    });
  }
  if (running->locked > 0) return std::nullopt;
  running->content.past = follow(segment);
  const auto ended = std::move(running);
  for (const auto& [key, error] : ended->errors) {
    if (at.is_owned) {
      context_.note({notice::cause::unsaved, 1, key, error});
    } else {
      context_.note_loss({notice::cause::bad_object, 1, key, error});
      ended->content.past.lost_at = context_.now;
    }
  }
  return std::move(ended->content);
}

std::optional<copy> holdings::snapshot(std::uint32_t segment) {
  return capture(segment, /*is_final=*/false);
}

// Copies that leave.

bool holdings::seal(std::uint32_t segment) {
  slot& at = slots_[segment];
  if (!at.live) return true;
  std::optional<copy> saved = capture(segment, /*is_final=*/true);
  if (!saved) return false;
  context_.objects.discard(segment);
  at.live.reset();
  observer_->on_replaced(segment, /*has_lost_changes=*/true);
  receive(segment, std::move(*saved), /*is_token=*/true);
  return true;
}

std::uint64_t holdings::begin_transit(std::uint32_t segment, process_id to) {
  slot& at = slots_[segment];
  at.is_token = false;
  at.given_to = to;
  return at.transit = ++context_.last_id;
}

bool holdings::end_transit(std::uint32_t segment, std::uint64_t transit, bool was_refused) {
  slot& at = slots_[segment];
  if (at.transit != transit) return false;  // The token has come back already.
  at.transit = 0;
  at.given_at = context_.now;
  if (was_refused) {
    detach(segment);
    at.is_token = true;
    at.given_to = 0;
  }
  has_loose_backup = true;
  update(segment);
  return !was_refused;
}

std::size_t holdings::drop_stored(std::uint32_t segment) {
  slot& at = slots_[segment];
  detach(segment);
  touch(segment);
  at.is_token = false;
  const std::size_t objects = at.stored->objects.size();
  at.stored.reset();
  update(segment);
  return objects;
}

// Copies that arrive.

void holdings::touch(std::uint32_t segment) {
  ++slots_[segment].revision;
  slots_[segment].shown_to = 0;
}

void holdings::detach(std::uint32_t segment) {
  slot& at = slots_[segment];
  if (at.session != 0) detachments.push_back({at.session, segment, at.generation});
  at.session = at.feeder = 0;
  has_loose_backup = true;
}

merge_result holdings::merge_into(copy& ours, copy&& theirs) {
  const auto combine = [this](const std::string& key, const std::string& one,
                              const std::string& other) {
    std::optional<std::string> both;
    const result<> ended =
        base::run_catching([&] { both = context_.objects.combine(key, one, other); });
    if (!ended) context_.note({notice::cause::exception, 1, key, "merge: " + ended.message()});
    return both;
  };
  merge_result merged = merge(ours, std::move(theirs), context_.random_id(), combine);
  if (merged.has_conflict) ours.past.lost_at = context_.now;
  context_.note_loss({notice::cause::duplicates, merged.dropped});
  return merged;
}

std::size_t holdings::receive(std::uint32_t segment, copy&& arrived, bool is_token) {
  slot& at = slots_[segment];
  const auto covers = [&arrived](const history& past) {
    return past.clock.covers(arrived.past.clock);
  };
  if (!is_token && (at.live ? covers(follow(segment)) : at.stored && covers(at.stored->past)))
    return 0;
  detach(segment);
  touch(segment);
  if (at.stored && (at.is_token || !arrived.past.clock.covers(at.stored->past.clock))) {
    // Two tokens that have met have nothing further to doubt.
    const bool is_doubted =
        at.is_token ? at.stored->past.is_doubted && !is_token : arrived.past.is_doubted;
    merge_into(*at.stored, std::move(arrived));
    at.stored->past.is_doubted = is_doubted;
  } else {
    at.stored = std::make_unique<copy>(std::move(arrived));
  }
  if (is_token) {
    at.is_token = true;
    at.transit = 0;
    // On the smaller side of a heal, it may come from that side.
    at.stored->past.is_doubted |= roster_.is_healing() && !roster_.is_larger();
  }
  if (at.is_owned && at.is_token && !at.live) return integrate(segment);
  update(segment);
  return 0;
}

void holdings::merge_awaited() {
  if (unmerged_.empty()) return;
  for (const std::uint32_t segment : context_.objects.awaited()) {
    if (unmerged_.contains(segment) && context_.may_continue()) integrate(segment);
  }
}

void holdings::advance() {
  for (auto next = unmerged_.begin(); next != unmerged_.end() && context_.may_continue();)
    integrate(*next++);
}

std::size_t holdings::integrate(std::uint32_t segment) {
  slot& at = slots_[segment];
  std::size_t failed = 0;
  bool has_lost_changes = false;
  if (!at.live) {
    begin_serving(segment, std::move(at.stored->past));
    for (const auto& [key, object] : at.stored->objects)
      failed += restore(segment, key, object);
  } else if (std::optional<copy> ours = capture(segment, /*is_final=*/true)) {
    const merge_result merged = merge_into(*ours, std::move(*at.stored));
    const trust belief = at.live->belief;
    // What waits in a doubted copy was written beside the other copy's commits.
    has_lost_changes = merged.has_overridden_ours || (at.is_token && belief > trust::unsure);
    begin_serving(segment, std::move(ours->past));
    at.live->belief = at.is_token ? std::min(belief, trust::met) : belief;
    if (at.is_token) at.live->met_at = context_.now;
    for (const std::string& key : merged.altered) {
      const auto kept = ours->objects.find(key);
      if (kept == ours->objects.end()) context_.objects.remove(key);
      if (kept != ours->objects.end()) failed += restore(segment, key, kept->second);
    }
  } else {
    return 0;
  }
  drop_stored(segment);
  observer_->on_replaced(segment, has_lost_changes);
  return failed;
}

void holdings::begin_serving(std::uint32_t segment, history past) {
  gate& entrance = context_.objects.gates[segment];
  entrance.term = past.term;
  entrance.stamp = past.clock.last_stamp();
  entrance.lost_at = past.lost_at;
  entrance.confirmed = 0;
  entrance.has_keeper = context_.has_backups;
  auto& live = slots_[segment].live;
  if (!live) live = std::make_unique<live_copy>();
  live->belief = past.is_doubted ? trust::doubted : trust::sure;
  live->past = std::move(past);
}

std::size_t holdings::restore(std::uint32_t segment, const std::string& key, const record& saved) {
  const result<> restored = base::run_catching([&] { context_.objects.put(segment, key, saved); });
  if (restored) return 0;
  context_.objects.gates[segment].lost_at = context_.now;
  context_.note_loss({notice::cause::bad_object, 1, key, restored.message()});
  return 1;
}

}  // namespace lifering::handoff_detail
