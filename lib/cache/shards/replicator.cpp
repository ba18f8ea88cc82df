#include "cache/shards/replicator.hpp"

#include <algorithm>
#include <map>

#include "base/check.hpp"

namespace lifering::cache_detail {
namespace {

constexpr std::size_t copies_max = 32;
constexpr std::size_t batch_bytes = 32 << 10;

/// The backlog at which copying pauses. Requests, responses and assignments on the same connection
/// wait until the receiver has stored all of it, so it is small. It grows only where a distant or
/// busy receiver would otherwise get less than 32 MB a second.
std::size_t copy_window(duration round_trip) {
  constexpr std::int64_t bytes_per_microsecond = 32;
  const std::int64_t on_the_way = round_trip.count() * bytes_per_microsecond;
  return static_cast<std::size_t>(std::clamp<std::int64_t>(on_the_way, 128 << 10, 1 << 20));
}

bool has(const session_list& ids, session_id id) {
  return std::ranges::find(ids, id) != ids.end();
}

}  // namespace

replicator::replicator(context& shared, group& members)
    : shared_(shared),
      group_(members),
      ring_(placement_options::slots(shared.settings.shard_bits)),
      owners_(shared.shard_count()),
      shards_(shared.shard_count()) {
  for (shard_id id = 0; id < shared.shard_count(); ++id)
    table_.push_back({.shard = id});
}

void replicator::learn(const assignment& announced) {
  if (announced.term <= table_[announced.shard].term) return;
  install(announced);
  if (announced.owner() != group_.self()) return;
  for (const session_id holder : announced.holders) {
    if (holder == group_.self()) continue;
    shards_[announced.shard].announcement.push_back({holder, group_.send(holder, announced)});
  }
}

void replicator::install(const assignment& next) {
  const shard_id id = next.shard;
  shared_.out.reassigned(id);
  shard& state = shards_[id];
  const bool has_entries = state.receiving || has(table_[id].holders, group_.self());
  if (has_entries && !has(next.holders, group_.self())) shared_.entries.clear(id);
  state.was_held = state.was_held || has(next.holders, group_.self());
  if (!is_intact(table_[id])) state.repaired_in = group_.current().round;
  table_[id] = next;
  owners_[id] = next.owner();
  end_copy(id);
  state.receiving = state.paused = false;
  state.announcement.clear();
  state.writes.clear();
  if (next.owner() == group_.self()) active_.insert(id);
}

void replicator::publish(const assignment& next) {
  LIFERING_CHECK(next.term > table_[next.shard].term && has(next.holders, group_.self()));
  const session_list before = table_[next.shard].holders;
  install(next);
  for (const participant& each : group_.current().members) {
    if (each.id == group_.self()) continue;
    const pending_ack sent{each.id, group_.send(each.id, next)};
    if (has(before, each.id) || has(next.holders, each.id)) {
      shards_[next.shard].announcement.push_back(sent);
    }
  }
}

// A view must not settle at a node that would name another heir than the rest do. The node that
// makes an assignment is one of its holders, and sends it to all members ahead of its next report.
// So a report needs an assignment in only three cases:
//   - The route is new or relayed, and we may have made this or an earlier one of that shard.
//   - It names a removed holder, which may have made it and told only some of us.
//   - It has replaced such a one in this view. The heir may have learned of that one from us after
//     it had reported, and its own assignment may still be on its way to the receiver.
reported_assignments replicator::to_report() const {
  reported_assignments made;
  for (const assignment& each : table_) {
    const shard& state = shards_[each.shard];
    if (!is_intact(each) || state.repaired_in == group_.current().round) {
      made.always.push_back(each);
    } else if (state.was_held) {
      made.once.push_back(each);
    }
  }
  return made;
}

void replicator::on_begin_copy(const begin_copy& begin) {
  learn(begin.current);
  const shard_id id = begin.current.shard;
  if (begin.current.term == table_[id].term) shards_[id].receiving = true;
}

void replicator::on_update(const update& change) {
  if (change.term != table_[change.shard].term) return;  // From a copy that was abandoned.
  auto entries = change.entries.unpack();
  if (change.clear) {
    shared_.entries.clear(change.shard, entries.empty() ? "" : entries.front().key);
    entries.clear();
  }
  for (const auto& [key, value] : entries)
    shared_.entries.restore(change.shard, key, value);
  if (change.refresh) return;
  shared_.counters.entries_received += entries.size();

  // We answer reads for a silent owner, but must not show a write that other backups may lack. This
  // is the dirty state of CRAQ (Terrace and Freedman 2009).
  const assignment& current = table_[change.shard];
  if (current.first_backup() != group_.self() || current.holders.size() == 2) return;
  auto& writes = shards_[change.shard].writes;
  writes.erase(writes.begin(), std::ranges::next(writes.begin(), change.committed, writes.end()));
  if (change.clear) writes.push_back({});
  for (const auto& each : entries)
    writes.push_back({std::string(each.key), {}});
}

void replicator::commit_writes(shard_id id) {
  auto& writes = shards_[id].writes;
  const auto pending =
      std::ranges::find_if(writes, [&](auto& each) { return check(each.acks) != progress::ready; });
  const auto count = static_cast<std::uint32_t>(pending - writes.begin());
  writes.erase(writes.begin(), pending);
  if (const assignment& current = table_[id]; count != 0 && current.holders.size() > 2) {
    group_.send(current.first_backup(),
                update{.shard = id, .term = current.term, .committed = count});
  }
}

// Computes the service's ring, but from the settled view instead of from gossip, because all
// nodes must name the same heirs. The two are equal as soon as gossip and the view agree.
void replicator::place() {
  // If a node leaves and all others have weight 0, they take its shards nevertheless.
  const auto& members = group_.current().members;
  const bool unwanted = std::ranges::any_of(members, &participant::leaving) &&
                        std::ranges::none_of(members, &participant::weight);
  std::map<std::string_view, ring_node> by_name;  // Of two sessions with one name, the later.
  for (const participant* each : group_.current().oldest_first()) {
    const weight share =
        unwanted && !each->leaving ? weight{} : *weight::from_thousandths(each->weight);
    by_name[each->name] = {each->name, share, each->zone, each->id, each->claims};
  }
  std::vector<ring_node> nodes;
  for (auto& [name, node] : by_name)
    nodes.push_back(std::move(node));
  ring_.assign(std::move(nodes));

  replicas_ = std::ranges::max_element(members, {}, &participant::replicas)->replicas;
  const ring_snapshot ring = ring_.snapshot();
  for (shard_id id = 0; id < shards_.size(); ++id) {
    shards_[id].targets.clear();
    const std::uint32_t start = id << (32 - shared_.settings.shard_bits);
    for (const ring_node* holder : ring.owners_at(start, replicas_))
      shards_[id].targets.push_back(holder->epoch);
  }
}

// In a settled view, all nodes have the same assignment for a shard without a live owner, so they
// name the same heir. Its term exceeds any that the removed owner may have made.
void replicator::on_settled() {
  awaits_settling_ = false;
  place();
  std::set<session_id> senders;
  for (shard_id id = 0; id < shards_.size(); ++id) {
    const session_list& targets = shards_[id].targets;
    const session_list alive = survivors(table_[id].holders);
    const session_id heir = !alive.empty() ? alive[0] : !targets.empty() ? targets[0] : 0;
    if (!std::ranges::all_of(targets, [&](auto each) { return has(alive, each); })) {
      senders.insert(heir);
    }
    if (heir != group_.self()) continue;
    active_.insert(id);
    if (table_[id].owner() == heir) continue;
    if (alive.empty() && table_[id].term != 0) {
      shared_.entries.clear(id);  // An incomplete copy may lack acknowledged writes.
      ++shared_.counters.shards_lost;
    }
    // Other backups may differ from us in unacknowledged writes, so they get a new copy. Reads
    // wait until they have dropped the old one.
    const std::uint64_t term = std::uint64_t{group_.current().round} << 32;
    publish({id, std::max(term, table_[id].term + 1), {heir}});
    if (alive.size() > 1) shards_[id].writes.push_back({{}, shards_[id].announcement});
  }
  senders_ = std::max<std::int64_t>(std::ssize(senders), 1);
}

void replicator::advance() {
  const auto rate = static_cast<std::int64_t>(shared_.settings.move_bytes_per_second);
  const auto earned = [&](duration time) { return time.count() * rate / senders_; };
  constexpr duration burst = 2 * tick;
  const duration elapsed = shared_.now - std::exchange(refilled_, shared_.now);
  copy_budget_ = std::min(copy_budget_ + earned(std::min(elapsed, burst)), earned(burst));
  for (auto each = active_.begin(); each != active_.end();)
    each = step(*each) ? std::next(each) : active_.erase(each);
  if (replicas_ > 1) refresh_backups();
}

// Backups see no reads, so a full one would evict the very entries that are read most. Nothing
// waits for a refresh: it follows the entry's last write on the same channel, and has the same
// value.
void replicator::refresh_backups() {
  for (const auto& [id, key] : shared_.entries.keys_to_refresh()) {
    const assignment& current = table_.at(id);
    if (current.owner() != group_.self()) continue;
    update change{.shard = id, .term = current.term, .refresh = true};
    save(key, change);
    for (const session_id holder : current.holders) {
      const channel* link = group_.channel_to(holder);
      if (link != nullptr && link->backlog() < channel::backlog_max / 2)
        group_.send(holder, change);
    }
  }
}

// Returns whether anything is left to do for the shard.
bool replicator::step(shard_id id) {
  if (table_[id].owner() != group_.self()) return false;
  shard& state = shards_[id];
  state.paused = false;
  commit_writes(id);
  if (check(state.announcement) != progress::ready) return true;
  state.announcement.clear();

  if (state.outgoing && is_pointless(id, *state.outgoing)) {
    group_.send(state.outgoing->to, update{id, table_[id].term, true});
    end_copy(id);
  }
  if (!group_.settled()) return !state.writes.empty() || state.outgoing;
  const auto next = next_holders(id);
  if (!next) return true;
  if (*next == table_[id].holders) return !state.writes.empty();
  if (std::ranges::any_of(*next, [&](auto each) { return group_.unresponsive(each); })) return true;

  state.paused = true;
  const auto& job = state.outgoing;
  if (state.writes.empty() &&
      (!job || check(pending_ack{job->to, job->last_update}) == progress::ready)) {
    publish({id, table_[id].term + 1, *next});
  }
  return true;
}

// A copy survives a pause of its receiver, unless so much has piled up that writes have to wait.
bool replicator::is_pointless(shard_id id, const copy& job) const {
  return !has(shards_[id].targets, job.to) || !group_.contains(job.to) ||
         (group_.unresponsive(job.to) && group_.congested(job.to));
}

// The holders after the next step towards the targets, or nothing while a copy is under way.
std::optional<session_list> replicator::next_holders(shard_id id) {
  const session_list& targets = shards_[id].targets;
  session_list next = survivors(table_[id].holders);
  if (targets.empty() || next != table_[id].holders) return next;

  const auto missing = std::ranges::find_if(targets, [&](auto each) { return !has(next, each); });
  if (missing != targets.end()) {
    const session_id to = shards_[id].outgoing ? shards_[id].outgoing->to : *missing;
    if (!copy_to(id, to)) return std::nullopt;
    next.push_back(to);
    return next;
  }
  if (targets[0] == group_.self()) return targets;
  const auto successor = std::ranges::find(next, targets[0]);
  std::rotate(next.begin(), successor, std::next(successor));
  return next;
}

// Sends as much as the limits allow. True when all of it has arrived.
bool replicator::copy_to(shard_id id, session_id to) {
  const auto may_send = [&] {
    return rate_allows_copy() &&
           group_.channel_to(to)->backlog() < copy_window(group_.round_trip(to));
  };
  auto& job = shards_[id].outgoing;
  if (!job) {
    if (copies_ == copies_max || group_.unresponsive(to) || !may_send()) return false;
    job = copy{to, shared_.entries.keys(id), group_.send(to, begin_copy{table_[id]})};
    ++copies_;
  }
  while (!job->keys.empty() && may_send())
    send_batch(id, *job);
  return check(pending_ack{to, job->last_batch}) == progress::ready && job->keys.empty();
}

// An entry is read only when its turn comes, and later writes follow it on the same channel. So the
// receiver ends up with the latest state, and deletions need no tombstones.
void replicator::send_batch(shard_id id, copy& job) {
  update batch{id, table_[id].term};
  const std::string& bytes = batch.entries.bytes;
  while (!job.keys.empty() && bytes.size() < batch_bytes && rate_allows_copy()) {
    const auto size_before = std::ssize(bytes);
    save(job.keys.back(), batch);
    job.keys.pop_back();
    if (is_rate_limited())
      copy_budget_ -= std::int64_t{1'000'000} * (std::ssize(bytes) - size_before);
    ++shared_.counters.entries_sent;
  }
  job.last_batch = group_.send(job.to, std::move(batch));
}

void replicator::end_copy(shard_id id) {
  if (shards_[id].outgoing) --copies_;
  shards_[id].outgoing.reset();
}

void replicator::save(std::string_view key, update& into) {
  into.entries.add({key, shared_.entries.save(into.shard, key)});
}

progress replicator::writable(shard_id id) {
  const shard& state = shards_[id];
  const progress result = check(state.announcement);
  bool waits =
      awaits_settling_ || state.paused || (state.outgoing && group_.congested(state.outgoing->to));
  for (const session_id holder : table_[id].holders) {
    if (group_.unresponsive(holder)) return progress::stalled;
    waits = waits || group_.congested(holder);
  }
  return std::max(result, waits ? progress::waiting : progress::ready);
}

pending_acks replicator::replicate(const request& executed) {
  const shard_id id = executed.shard;
  const std::string& key = executed.key;
  const assignment& current = table_[id];
  shard& state = shards_[id];
  LIFERING_CHECK(current.owner() == group_.self() && !state.paused);
  if (current.holders.size() == 1 && !state.outgoing) return {};

  update change{id, current.term, key.empty()};
  if (!key.empty()) save(key, change);
  if (key.empty() && !executed.body.empty()) change.entries.add({executed.body, std::nullopt});
  if (state.outgoing) state.outgoing->last_update = group_.send(state.outgoing->to, change);
  pending_acks acks;
  for (const session_id holder : current.holders) {
    if (holder != group_.self()) acks.push_back({holder, group_.send(holder, change)});
  }
  if (!acks.empty()) {
    state.writes.push_back({key, acks});
    active_.insert(id);
  }
  return acks;
}

const pending_acks* replicator::unreplicated(shard_id id, std::string_view key) const {
  const auto& writes = shards_[id].writes;
  const auto latest = std::find_if(writes.rbegin(), writes.rend(), [key](const auto& write) {
    return write.key == key || write.key.empty();
  });
  return latest == writes.rend() ? nullptr : &latest->acks;
}

// A removed backup never acknowledges, but it may answer reads until it is fenced. So we treat
// its acknowledgement as missing until the view has settled.
progress replicator::check(const pending_ack& sent) {
  const channel* link = group_.channel_to(sent.peer);
  if (link != nullptr ? link->acknowledged(sent.sequence) : group_.settled()) {
    return progress::ready;
  }
  group_.watch(sent.peer);
  return group_.unresponsive(sent.peer) ? progress::stalled : progress::waiting;
}

progress replicator::check(const pending_acks& acks) {
  progress worst = progress::ready;
  for (const pending_ack& each : acks)
    worst = std::max(worst, check(each));
  return worst;
}

session_list replicator::survivors(session_list holders) const {
  std::erase_if(holders, [&](session_id id) { return !group_.contains(id); });
  return holders;
}

bool replicator::is_intact(const assignment& current) const {
  return std::ranges::all_of(current.holders, [&](session_id id) { return group_.contains(id); });
}

std::vector<std::string> replicator::waiting_for() const {
  std::set<session_id> ids;
  for (const assignment& each : table_) {
    const shard& state = shards_[each.shard];
    if (state.targets.empty() || each.holders == state.targets) continue;
    if (each.owner() == group_.self()) {
      ids.insert(state.targets[0]);
    } else if (has(state.targets, group_.self())) {
      ids.insert(each.owner());
    }
  }
  std::set<std::string> names;
  for (const participant& each : group_.current().members) {
    if (group_.settled() ? ids.contains(each.id) : group_.silent(each.id)) names.insert(each.name);
  }
  return {names.begin(), names.end()};
}

void replicator::describe(cache_node_stats& out) const {
  for (const assignment& each : table_) {
    const session_list& targets = shards_[each.shard].targets;
    const bool held = has(each.holders, group_.self());
    if (held) ++out.shards_held;
    if (each.owner() == group_.self()) ++out.shards_owned;
    if ((held || has(targets, group_.self())) && !targets.empty() && each.holders != targets) {
      ++out.shards_moving;
    }
  }
  out.balanced = group_.settled() && out.shards_moving == 0;
}

}  // namespace lifering::cache_detail
