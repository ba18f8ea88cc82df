#include "ownership/reachability.hpp"

#include <map>
#include <string_view>
#include <tuple>
#include <utility>

#include "base/text.hpp"

namespace lifering::ownership_detail {
namespace {

/// The longest time for which a member that keeps crashing gets no shards after a restart.
constexpr milliseconds max_probation = std::chrono::minutes{10};
/// The most peers that we query to confirm that they hold shards, if gossip reports that but our
/// store has no record of them. We query several, since our link to one of them may be broken.
constexpr std::size_t max_holders_queried = 3;

/// A sort key that puts older members first. If members use different stores, all must follow the
/// store of the first. Members that have fully joined come before new ones, whatever their clocks
/// say.
auto seniority(const announcement& announced, const std::string& name) {
  return std::tuple(!announced.is_established, announced.since, std::string_view(name));
}

std::uint64_t process_of(const peer& each) {
  return each.announced.process;
}

}  // namespace

reachability::reachability(std::string member, std::uint64_t process, wall_time since,
                           duration partition_timeout)
    : member_(std::move(member)),
      partition_timeout_(partition_timeout),
      announced_{.process = process, .since = since} {}

bool reachability::set_view(gossip_view view) {
  std::ranges::sort(view.peers, {}, process_of);
  const bool is_same =
      std::ranges::equal(view.peers, view_.peers, [](const peer& a, const peer& b) {
        return a.announced == b.announced && a.is_alive == b.is_alive &&
               a.contact->phase == b.contact->phase;
      });
  view_ = std::move(view);
  serving_peers_.clear();
  for (const peer& each : view_.peers) {
    if (each.serves() && each.announced.is_established) serving_peers_.push_back(each.contact);
  }
  return !is_same;
}

void reachability::reassess(const session_table& sessions, const std::optional<group_record>& group,
                            time_point listed_at, time_point now) {
  crashes_.reset();
  if (group) {
    if (announced_.store_id != group->store_id)
      former_store_id_ = std::exchange(announced_.store_id, group->store_id);
    if (const auto found = group->crashes.find(member_); found != group->crashes.end())
      crashes_ = found->second;
  }
  const std::string copy = find_store_copy(sessions, listed_at);
  conflict_ = find_conflict(sessions, group);
  if (conflict_.empty()) conflict_ = copy;
  if (!conflict_.empty()) announced_.is_established = false;
  count_reached_sessions(sessions, now);
}

std::string reachability::find_conflict(const session_table& sessions,
                                        const std::optional<group_record>& group) const {
  if (!group) return {};
  auto oldest = seniority(announced_, member_);
  std::uint64_t store_of_oldest = announced_.store_id;
  for (const peer& each : view_.peers) {
    // Ignore a peer that announces our store's former id and has no lease. That peer can't reach
    // the store, so it just hasn't learned yet that the store was wiped.
    const bool is_out_of_date =
        each.announced.store_id == former_store_id_ && each.announced.has_no_lease;
    const auto rank = seniority(each.announced, each.contact->name);
    if (each.announced.store_id == 0 || is_out_of_date || rank >= oldest) continue;
    oldest = rank;
    store_of_oldest = each.announced.store_id;
  }
  if (store_of_oldest != announced_.store_id) {
    const std::string who = "the older member " + base::quoted(std::get<std::string_view>(oldest));
    if (store_of_oldest != former_store_id_)
      return who + " uses a different lease store; configure all members to use the same store";
    return "the lease store was wiped or replaced, and " + who +
           " is still using a lease from the previous store";
  }
  if (group->shard_bits != sessions.shard_bits() && sessions.has_session_with(group->shard_bits)) {
    return "placement.segment_bits is " + std::to_string(sessions.shard_bits()) +
           ", but the existing members use " + std::to_string(group->shard_bits) + "; set it to " +
           std::to_string(group->shard_bits) + ", or stop all members before changing it";
  }
  return {};
}

// Returns a text for the operator if a peer uses a copy of our store. A copy has the same store id,
// so the only sign is a peer that holds shards but has no record in our store. Stale gossip about a
// dead member looks the same, so the peer must confirm it directly.
std::string reachability::find_store_copy(const session_table& sessions, time_point listed_at) {
  // Whether each process has missed a lease renewal, according to its latest record.
  std::map<std::uint64_t, bool> is_overdue;
  for (const auto& [key, each] : sessions.all())
    is_overdue[each.record.process] = each.is_overdue;
  sees_holder_without_lease_ = false;
  auto oldest = seniority(announced_, member_);
  // The oldest member that holds shards, if it has no lease record in our store; otherwise null.
  const peer* absent_oldest_holder = nullptr;
  std::vector<std::string> absent;
  // If a record is unreadable (its `shard_bits` is 0), it could belong to any peer. We then can't
  // tell which peers have no record.
  const bool is_readable = !sessions.has_session_with(0);
  for (const peer& each : view_.peers) {
    if (!is_readable || !each.is_alive || !each.announced.holds_shards) continue;
    const auto found = is_overdue.find(each.announced.process);
    const bool is_absent = found == is_overdue.end();
    sees_holder_without_lease_ |= is_absent || found->second;
    if (is_absent && absent.size() < max_holders_queried) absent.push_back(each.contact->name);
    if (seniority(each.announced, each.contact->name) < oldest) {
      oldest = seniority(each.announced, each.contact->name);
      absent_oldest_holder = is_absent ? &each : nullptr;
    }
  }
  // Update `absent_holders_` only after a new listing of the store. A peer may be missing from an
  // old listing just because it has joined since.
  if (std::exchange(listed_at_, listed_at) != listed_at) absent_holders_ = std::move(absent);
  if (absent_oldest_holder == nullptr) {
    absent_holders_.clear();
    proves_copy_after_ = base::never;
    has_found_store_copy_ = false;
  }
  if (!has_found_store_copy_) return {};
  return "this member and the older member " + base::quoted(absent_oldest_holder->contact->name) +
         " use different copies of the lease store, such as a primary database and its promoted "
         "standby. Configure all members to use the same store";
}

void reachability::count_reached_sessions(const session_table& sessions, time_point now) {
  // The other members that renew their leases and offer to hold shards.
  std::vector<const session*> others;
  // Whether we reach the oldest member, which is the first in the loop.
  std::optional<bool> reaches_oldest;
  reached_count_ = 1;
  effective_partition_timeout_ = partition_timeout_;
  for (const auto& [key, each] : sessions.all()) {
    const bool is_ours = each.record.process == announced_.process;
    if (!sessions.has_our_shard_bits(each) || each.record.age == milliseconds(0)) continue;
    // A member that has missed a lease renewal is probably dead, so it doesn't count towards the
    // size of the group. While we are still joining we do count it, since the renewal may just be
    // late.
    if (each.is_overdue && announced_.is_established) continue;
    // Members with weight 0, such as those still joining, don't count. Otherwise a few new members
    // that can't reach the running ones could outvote them.
    if (!is_ours && each.record.offered.weight.owns_nothing()) continue;
    const peer* known = peer_of(each);
    const bool is_reached = known != nullptr && known->is_alive;
    if (!reaches_oldest) reaches_oldest = is_ours || is_reached;
    if (is_ours) continue;
    others.push_back(&each);
    reached_count_ += is_reached;
    effective_partition_timeout_ =
        std::max<duration>(effective_partition_timeout_, each.record.lease);
  }
  // Check whether we reach a majority. If the group is split into equal halves, the half with the
  // oldest member counts as the majority, so that exactly one half keeps the shards.
  if (2 * reached_count_ + reaches_oldest.value_or(true) > others.size() + 1) {
    minority_since_.reset();
  } else if (!announced_.is_established) {
    // A member that is still joining counts as partitioned immediately. The usual delay avoids
    // needless moves of keys, and this member has none.
    minority_since_ = now - effective_partition_timeout_;
  } else if (!minority_since_) {
    minority_since_ = now;
  }
  has_better_connected_peer_ = std::ranges::any_of(others, [this](const session* each) {
    return each->record.reached_count == 0 || each->record.reached_count > reached_count_;
  });
}

void reachability::note_holder_confirmation(duration lease, time_point now) {
  if (absent_holders_.empty()) return;
  proves_copy_after_ = std::min(proves_copy_after_, now + lease);
  has_found_store_copy_ |= listed_at_ > proves_copy_after_;
}

bool reachability::is_partitioned(time_point now) const {
  return minority_since_ && now >= *minority_since_ + effective_partition_timeout_ &&
         has_better_connected_peer_;
}

offer reachability::offered(duration age, time_point now, wall_time wall) const {
  if (view_.weight.owns_nothing()) return {};
  offer result{view_.weight, view_.claims};
  result.is_partitioned = is_partitioned(now);
  result.is_on_probation = crashes_ && crashes_->is_recent(wall) &&
                           age < std::min(2 * crashes_->longest_uptime, max_probation);
  return result;
}

const peer* reachability::peer_of(const session& other) const {
  const auto found = std::ranges::lower_bound(view_.peers, other.record.process, {}, process_of);
  const bool is_match = found != view_.peers.end() && process_of(*found) == other.record.process;
  return is_match ? &*found : nullptr;
}

bool reachability::awaits_name(const session& other) const {
  const session_record& record = other.record;
  const auto has_name = [&](const peer& each) { return each.contact->name == record.member; };
  return record.offered.weight.owns_nothing() && record.requested.empty() &&
         (record.member == member_ || std::ranges::any_of(view_.peers, has_name));
}

std::shared_ptr<const member> reachability::any_peer(std::size_t choice) const {
  return serving_peers_.empty() ? nullptr : serving_peers_[choice % serving_peers_.size()];
}

}  // namespace lifering::ownership_detail
