#include "cache/group/group_view.hpp"

#include <iterator>

#include "cache/wire/codec.hpp"

namespace lifering::cache_detail {

bool group_view::admit(const node_record& newcomer) {
  if (was_removed(newcomer.id)) return false;
  const auto position = std::ranges::lower_bound(view_.members, newcomer.id, {}, &node_record::id);
  if (contains(newcomer.id)) {
    if (newcomer.version <= position->version) return false;
    *position = newcomer;
    if (newcomer.id != self_) peers_.at(newcomer.id).address = newcomer.address;
  } else {
    if (view_.members.size() == max_nodes) return false;
    view_.members.insert(position, newcomer);
    // The more nodes there are, the longer a new node needs to open its connections.
    const duration connect_time = context_.settings.lease * (2 + std::ssize(peers_) / 10);
    const channel to_peer(
        [this, id = newcomer.id](const message& outgoing) { routes_.transmit(id, outgoing); });
    peers_.emplace(newcomer.id, peer_state{.channel = to_peer,
                                           .address = newcomer.address,
                                           .added_at = context_.now,
                                           .heard_at = context_.now,
                                           .route = {.relay_at = context_.now + connect_time}});
  }
  note_change(newcomer.id);
  return true;
}

bool group_view::remove(tombstone removed) {
  instant ended_at = context_.now;
  const auto member = peers_.extract(removed.id);
  if (member) {
    routes_.on_removed(removed.id, member.mapped());
    const auto position = std::ranges::find(view_.members, removed.id, &node_record::id);
    removed.lease_ms = position->lease_ms;
    view_.members.erase(position);
    ended_at = member.mapped().evidence.port_closed_at.value_or(ended_at);
  }
  if (removed.state == removal_state::ended && ended_at < own_lease_until_)
    ended_during_lease_.insert(removed.id);
  const auto [known, is_new] = tombstones_.emplace(removed.id, removed);
  if (is_new || removed.state > known->second.state) note_change(removed.id);
  if (is_new && !removed.fenced()) {
    ++unfenced_count_;
    fence_at_.reset();
  } else if (removed.state > known->second.state) {
    known->second.state = removed.state;
    if (removed.fenced()) --unfenced_count_;
    has_tombstone_change_ = true;
  }
  if (tombstones_.size() > max_tombstones) {
    const auto oldest =
        std::ranges::min_element(tombstones_, {}, [](auto& each) { return each.second.round; });
    if (!oldest->second.fenced()) --unfenced_count_;
    std::erase_if(changes_, [&](const change& each) { return each.id == oldest->first; });
    tombstones_.erase(oldest);
  }
  return !member.empty();
}

bool group_view::merge(const report& peer_report) {
  const std::pair before(view_.group_id, view_.branch);
  if (view_.group_id == 0) {
    view_.group_id = peer_report.current.group_id;
    bootstrapped_at_ = context_.now - peer_report.group_age;
    view_.branch = peer_report.current.branch;
  } else if (peer_report.current.group_id != 0) {
    view_.branch = std::max(view_.branch, peer_report.current.branch);
  }
  bool changed = before != std::pair(view_.group_id, view_.branch);
  for (const tombstone& each : peer_report.tombstones)
    changed |= remove(each);
  changed |= remove_predecessors(peer_report.current);
  for (const node_record& each : peer_report.current.members) {
    if (each.id != self_) changed |= admit(each);
  }
  return changed;
}

bool group_view::remove_predecessors(const view& peer_view) {
  bool found = false;
  for (const node_record& each : peer_view.members) {
    if (each.id == self_ || each.address != own_record().address) continue;
    found = found || !was_removed(each.id);
    remove({each.id, peer_view.round, removal_state::ended, each.lease_ms});
  }
  return found;
}

void group_view::bootstrap() {
  view_.group_id = view_.members.front().id;
  bootstrapped_at_ = context_.now;
  quorum_sets_ = {voters()};
}

void group_view::branch_off() {
  view_.branch = (view_.branch_count() + 1) << 32 | (self_ & 0xffff'ffff);
}

void group_view::next_round(std::uint32_t min_round) {
  view_.round = std::max(view_.round + 1, min_round);
  digest_ = digest_of(view_);
  oldest_ = std::ranges::min_element(view_.members, {}, &node_record::seniority)->id;
  if (has_quorum_sets()) quorum_sets_.insert(voters());
  for (auto& [id, peer] : peers_)
    peer.agreement.agrees = false;
  agreeing_ = 0;
  for (const auto& [id, removed] : tombstones_) {
    if (!removed.fenced()) note_change(id);
  }
}

void group_view::note_change(node_id id) {
  std::erase_if(changes_, [id](const change& each) { return each.id == id; });
  changes_.push_back({view_.round + 1, id});
}

report group_view::changes_since(std::uint32_t common_round) const {
  report result{.current = {view_.group_id, view_.branch, view_.round},
                .digest = common_round != 0 ? digest_ : 0};
  if (!result.is_partial()) {
    result.current.members = view_.members;
    result.group_age = group_age();
  }
  const auto first = std::ranges::upper_bound(changes_, common_round, {}, &change::round);
  for (auto each = first; each != changes_.end(); ++each) {
    if (was_removed(each->id)) {
      result.tombstones.push_back(tombstones_.at(each->id));
    } else if (result.is_partial()) {
      result.current.members.push_back(*view_.find(each->id));
    }
  }
  std::ranges::sort(result.current.members, {}, &node_record::id);
  return result;
}

void group_view::on_reported(node_id from, const report& peer_report) {
  peer_state* const sender = find_or_null(peers_, from);
  if (sender == nullptr) return;
  peer_state::agreement_state& state = sender->agreement;
  state.has_group = state.has_group || peer_report.current.group_id != 0;
  state.lists_us = state.lists_us || peer_report.lists(self_);
  // The peer may have removed us so long ago that it has forgotten our tombstone.
  if (!peer_report.lists(self_)) state.common_round = 0;
  if (peer_report.is_partial() ? peer_report.digest == digest_ : peer_report.current == view_) {
    state.common_round = view_.round;
    if (!peer_report.preliminary && !std::exchange(state.agrees, true)) ++agreeing_;
  }

  // If the report shows that the peer has missed a removal, or doesn't know yet that a removed
  // node's lease has expired, mark that tombstone as changed so that our next reports repeat it.
  // Comparing digests wouldn't reveal this, since they don't cover tombstones.
  for (const tombstone& each : peer_report.tombstones) {
    if (!each.fenced() && is_fenced(each.id)) note_change(each.id);
  }
  for (const node_record& each : peer_report.current.members) {
    if (!was_removed(each.id)) continue;
    note_change(each.id);
    routes_.schedule_report(from);
  }
}

void group_view::note_lease(instant until) {
  own_lease_until_ =
      std::max(own_lease_until_, std::min(until, context_.now + context_.settings.lease));
}

// The wait for the removed nodes' leases begins when all remaining members have confirmed the view
// and are a majority. From then on the removed nodes get no more votes, so their leases end within
// one lease period. Only a further removal restarts the wait.
void group_view::fence() {
  if (all_fenced()) return fence_at_.reset();
  if (!fence_at_) {
    if (!agreed() || !has_majority([](const peer_state&) { return true; })) return;
    duration longest{};
    for (const auto& [id, removed] : tombstones_) {
      if (!removed.fenced())
        longest = std::max<duration>(longest, std::chrono::milliseconds{removed.lease_ms});
    }
    const duration drift = longest / 16;
    fence_at_ = context_.now + longest + drift;
  }
  if (context_.now < *fence_at_ && removed_may_serve()) return;
  for (auto& [id, removed] : tombstones_) {
    if (!removed.fenced()) note_change(id);
    removed.state = removal_state::fenced;
  }
  unfenced_count_ = 0;
  has_tombstone_change_ = true;
}

bool group_view::settle() {
  if (settled() || !agreed() || !all_fenced() || view_.group_id == 0) return false;
  settled_round_ = view_.round;
  quorum_sets_ = {voters()};
  ended_during_lease_.clear();
  return true;
}

bool group_view::removed_may_serve() const {
  return !all_fenced() && std::ranges::any_of(tombstones_, [](auto& each) {
    return each.second.state == removal_state::unreachable;
  });
}

bool group_view::is_fenced(node_id id) const {
  const tombstone* removed = find_or_null(tombstones_, id);
  return removed != nullptr && removed->fenced();
}

// Returns the members that count towards a majority: those that have ever had a weight above 0. If
// no member ever had one, all members count.
node_list group_view::voters() const {
  const bool all_vote = std::ranges::none_of(view_.members, &node_record::votes);
  node_list ids;
  for (const node_record* each : view_.oldest_first()) {
    if (each->votes || all_vote) ids.push_back(each->id);
  }
  return ids;
}

}  // namespace lifering::cache_detail
