#include "cache/group/group_view.hpp"

#include <iterator>

#include "cache/wire/codec.hpp"

namespace lifering::cache_detail {

bool group_view::admit(const participant& newcomer) {
  if (was_removed(newcomer.id)) return false;
  const auto position = std::ranges::lower_bound(view_.members, newcomer.id, {}, &participant::id);
  if (contains(newcomer.id)) {
    if (newcomer.version <= position->version) return false;
    *position = newcomer;
    if (newcomer.id != self_) peers_.at(newcomer.id).address = newcomer.address;
  } else {
    if (view_.members.size() == nodes_max) return false;
    view_.members.insert(position, newcomer);
    // Its connections take longer to open the more nodes there are.
    const duration connect_time = shared_.settings.lease * (2 + std::ssize(peers_) / 10);
    const channel link(
        [this, id = newcomer.id](const message& what) { routes_.transmit(id, what); });
    peers_.emplace(newcomer.id, peer{.link = link,
                                     .address = newcomer.address,
                                     .added = shared_.now,
                                     .heard = shared_.now,
                                     .route = {.relay_at = shared_.now + connect_time}});
  }
  note_change(newcomer.id);
  return true;
}

bool group_view::remove(tombstone gone) {
  instant ended_at = shared_.now;
  const auto member = peers_.extract(gone.id);
  if (member) {
    routes_.on_removed(gone.id, member.mapped());
    const auto position = std::ranges::find(view_.members, gone.id, &participant::id);
    gone.lease_ms = position->lease_ms;
    view_.members.erase(position);
    ended_at = member.mapped().evidence.refused_at.value_or(ended_at);
  }
  if (gone.state == removal_state::ended && ended_at < unchallenged_until_)
    ended_during_lease_.insert(gone.id);
  const auto [known, is_new] = tombstones_.emplace(gone.id, gone);
  if (is_new || gone.state > known->second.state) note_change(gone.id);
  if (is_new && !gone.fenced()) {
    ++unfenced_;
    fence_at_.reset();
  } else if (gone.state > known->second.state) {
    known->second.state = gone.state;
    if (gone.fenced()) --unfenced_;
    has_news_ = true;
  }
  if (tombstones_.size() > tombstones_max) {
    const auto oldest =
        std::ranges::min_element(tombstones_, {}, [](auto& each) { return each.second.round; });
    if (!oldest->second.fenced()) --unfenced_;
    std::erase_if(changes_, [&](const change& each) { return each.id == oldest->first; });
    tombstones_.erase(oldest);
  }
  return !member.empty();
}

bool group_view::merge(const report& theirs) {
  const std::pair before(view_.origin, view_.branch);
  if (view_.origin == 0) {
    view_.origin = theirs.current.origin;
    founded_at_ = shared_.now - theirs.group_age;
    view_.branch = theirs.current.branch;
  } else if (theirs.current.origin != 0) {
    view_.branch = std::max(view_.branch, theirs.current.branch);
  }
  bool changed = before != std::pair(view_.origin, view_.branch);
  for (const tombstone& each : theirs.tombstones)
    changed |= remove(each);
  changed |= remove_predecessors(theirs.current);
  for (const participant& each : theirs.current.members) {
    if (each.id != self_) changed |= admit(each);
  }
  return changed;
}

bool group_view::remove_predecessors(const view& theirs) {
  bool found = false;
  for (const participant& each : theirs.members) {
    if (each.id == self_ || each.address != own_record().address) continue;
    found = found || !was_removed(each.id);
    remove({each.id, theirs.round, removal_state::ended, each.lease_ms});
  }
  return found;
}

void group_view::found() {
  view_.origin = view_.members.front().id;
  founded_at_ = shared_.now;
  quorum_sets_ = {voters()};
}

void group_view::branch_off() {
  view_.branch = (view_.branchings() + 1) << 32 | (self_ & 0xffff'ffff);
}

void group_view::next_round(std::uint32_t round_min) {
  view_.round = std::max(view_.round + 1, round_min);
  digest_ = digest_of(view_);
  oldest_ = std::ranges::min_element(view_.members, {}, &participant::seniority)->id;
  if (has_quorum_sets()) quorum_sets_.insert(voters());
  for (auto& [id, other] : peers_)
    other.agreement.agrees = false;
  agreeing_ = 0;
  for (const auto& [id, gone] : tombstones_) {
    if (!gone.fenced()) note_change(id);
  }
}

void group_view::note_change(session_id id) {
  std::erase_if(changes_, [id](const change& each) { return each.id == id; });
  changes_.push_back({view_.round + 1, id});
}

report group_view::changes_since(std::uint32_t common_round) const {
  report made{.current = {view_.origin, view_.branch, view_.round},
              .digest = common_round != 0 ? digest_ : 0};
  if (!made.is_partial()) {
    made.current.members = view_.members;
    made.group_age = group_age();
  }
  const auto first = std::ranges::upper_bound(changes_, common_round, {}, &change::round);
  for (auto each = first; each != changes_.end(); ++each) {
    if (was_removed(each->id)) {
      made.tombstones.push_back(tombstones_.at(each->id));
    } else if (made.is_partial()) {
      made.current.members.push_back(*view_.find(each->id));
    }
  }
  std::ranges::sort(made.current.members, {}, &participant::id);
  return made;
}

void group_view::on_reported(session_id from, const report& theirs) {
  peer* const sender = find_or_null(peers_, from);
  if (sender == nullptr) return;
  peer::agreement_state& state = sender->agreement;
  state.has_group = state.has_group || theirs.current.origin != 0;
  state.lists_us = state.lists_us || theirs.lists(self_);
  // It may have removed us so long ago that it has forgotten our tombstone.
  if (!theirs.lists(self_)) state.common_round = 0;
  if (theirs.is_partial() ? theirs.digest == digest_ : theirs.current == view_) {
    state.common_round = view_.round;
    if (!theirs.preliminary && !std::exchange(state.agrees, true)) ++agreeing_;
  }

  // The digest says nothing about tombstones, so we repeat those that the peer turns out to lack.
  for (const tombstone& each : theirs.tombstones) {
    if (!each.fenced() && is_fenced(each.id)) note_change(each.id);
  }
  for (const participant& each : theirs.current.members) {
    if (!was_removed(each.id)) continue;
    note_change(each.id);
    routes_.schedule_report(from);
  }
}

void group_view::note_lease(instant until) {
  unchallenged_until_ =
      std::max(unchallenged_until_, std::min(until, shared_.now + shared_.settings.lease));
}

// Once all members have reported a view, none of them grants a lease to a removed session. If they
// are a majority, the removed ones stop serving within their leases. That stays true whatever else
// changes in the view meanwhile, so only a further removal makes the wait begin again.
void group_view::fence() {
  if (all_fenced()) return fence_at_.reset();
  if (!fence_at_) {
    if (!agreed() || !has_majority([](const peer&) { return true; })) return;
    duration longest{};
    for (const auto& [id, gone] : tombstones_) {
      if (!gone.fenced())
        longest = std::max<duration>(longest, std::chrono::milliseconds{gone.lease_ms});
    }
    const duration drift = longest / 16;
    fence_at_ = shared_.now + longest + drift;
  }
  if (shared_.now < *fence_at_ && removed_may_serve()) return;
  for (auto& [id, gone] : tombstones_) {
    if (!gone.fenced()) note_change(id);
    gone.state = removal_state::fenced;
  }
  unfenced_ = 0;
  has_news_ = true;
}

bool group_view::settle() {
  if (settled() || !agreed() || !all_fenced() || view_.origin == 0) return false;
  settled_round_ = view_.round;
  quorum_sets_ = {voters()};
  ended_during_lease_.clear();
  return true;
}

bool group_view::removed_may_serve() const {
  return !all_fenced() && std::ranges::any_of(tombstones_, [](auto& each) {
    return each.second.state == removal_state::silent;
  });
}

bool group_view::is_fenced(session_id id) const {
  const tombstone* gone = find_or_null(tombstones_, id);
  return gone != nullptr && gone->fenced();
}

// While no member has had a weight, all of them vote.
session_list group_view::voters() const {
  const bool all_vote = std::ranges::none_of(view_.members, &participant::votes);
  session_list ids;
  for (const participant* each : view_.oldest_first()) {
    if (each->votes || all_vote) ids.push_back(each->id);
  }
  return ids;
}

}  // namespace lifering::cache_detail
