#include "ownership/session_table.hpp"

#include <algorithm>
#include <iterator>
#include <lifering/ring/hash.hpp>
#include <set>
#include <string_view>
#include <utility>

namespace lifering::ownership_detail {
namespace {

/// How long and how many ended sessions are remembered, to notice if one appears again.
constexpr duration ended_remembered_for = std::chrono::hours{24};
constexpr std::size_t max_ended_remembered = 4096;

/// How many members are ranked as the holder and the successors of a shard. With this many, one of
/// them nearly always stays even if a quarter of the group leaves simultaneously.
constexpr std::size_t preference_list_size = 8;

/// A 64-bit hash made of two CRCs. That is good enough, since no attacker chooses the text, and a
/// collision only delays a move.
std::uint64_t digest_of(std::string text) {
  const std::uint64_t forwards = crc32(text);
  std::ranges::reverse(text);
  return forwards << 32 | crc32(text);
}

/// Removes the candidates whose offer `is_unfit`, provided that at least `min_left` remain.
void drop_unfit(std::vector<const session*>& candidates, std::size_t min_left, auto is_unfit) {
  auto fit = candidates;
  std::erase_if(fit, [&](const session* each) { return is_unfit(each->record.offered); });
  if (fit.size() >= min_left) candidates = std::move(fit);
}

/// Restores the shards of an abbreviated record, if `candidate` has the record's hash.
void try_expand(session_record& record, const shard_set& candidate) {
  if (!record.requested_hash || *record.requested_hash != hash_of(candidate)) return;
  record.requested = candidate;
  record.requested_hash.reset();
}

}  // namespace

session_table::session_table(unsigned shard_bits)
    : shard_bits_(shard_bits),
      ring_(placement_options::slots(shard_bits)),
      outdated_(shard_bits),
      locations_(std::size_t{1} << shard_bits),
      assigned_to_us_(shard_bits),
      requested_by_others_(shard_bits),
      ready_to_move_(shard_bits),
      moving_(shard_bits) {}

bool session_table::observe(const lease_record& found, time_point sent, time_point now) {
  session& known = sessions_[found.key];
  bool has_changed = false;
  if (known.version != found.version) {
    session_record record = decode_session(found.value)
                                .value_or(session_record{.member = found.key, .lease = max_lease});
    if (record.shard_bits == known.record.shard_bits) try_expand(record, known.record.requested);
    has_changed = record.offered != known.record.offered;
    const auto is_exact = [this](const session_record& each) {
      return each.shard_bits == shard_bits_ && !each.requested_hash;
    };
    if (!has_changed && is_exact(record) && is_exact(known.record)) {
      outdated_ |= record.requested ^ known.record.requested;
    } else {
      is_ring_outdated_ = true;
    }
    known = {found.key, found.version, std::move(record), now, false, known.has_reappeared};
  }
  known.erase_was_tried = false;
  // A renewal is due after a third of the lease. Two fifths leave a margin for its delay.
  known.is_overdue = sent > known.unchanged_since + duration(known.record.lease) * 2 / 5;
  return has_changed || known.is_overdue;
}

session_table::changes session_table::replace(const std::vector<lease_record>& records,
                                              const std::string& own_key, time_point sent,
                                              time_point now) {
  changes found;
  std::set<std::string_view> present;
  for (const lease_record& each : records) {
    if (!each.key.starts_with(session_name_prefix)) continue;
    observe(each, sent, now);
    present.insert(each.key);
    if (ended_.erase(each.key) != 0)
      found.shows_rollback = sessions_[each.key].has_reappeared = true;
  }
  std::erase_if(sessions_, [&](const auto& each) {
    if (present.contains(each.first)) return false;
    ended_[each.first] = now;
    is_ring_outdated_ = true;
    if (each.second.is_overdue && !each.second.has_reappeared) found.revoked.push_back(each.second);
    return true;
  });
  std::erase_if(ended_, [&](const auto& each) { return now > each.second + ended_remembered_for; });
  while (ended_.size() > max_ended_remembered)
    ended_.erase(ended_.begin());

  is_ring_outdated_ |= std::exchange(own_key_, own_key) != own_key;
  if (std::exchange(is_ring_outdated_, false)) {
    assign_targets();
    expand_from_ring();
    outdated_ = shard_set::all(shard_bits_);
  }
  collect_shard_requests();
  found.relocated = std::exchange(outdated_, shard_set(shard_bits_));
  return found;
}

void session_table::assign_targets() {
  std::string offers;
  std::vector<const session*> candidates;
  for (const auto& [key, each] : sessions_) {
    offers += key + ' ' + encode(each.record.offered) + '\n';
    if (has_our_shard_bits(each) && !each.record.offered.weight.owns_nothing())
      candidates.push_back(&each);
  }
  digest_ = digest_of(std::move(offers));

  drop_unfit(candidates, 1, [](const offer& offered) { return offered.is_partitioned; });
  // Leave members that keep crashing out of the ring, provided that at least half of the members
  // remain. If most members crash, the cause may be overload, and the few others would crash too.
  drop_unfit(candidates, (candidates.size() + 1) / 2,
             [](const offer& offered) { return offered.is_on_probation; });

  // If a member has two records, as after a restart, the older one is used.
  std::map<std::string_view, const session*> by_name;
  for (const session* each : candidates)
    by_name.emplace(each->record.member, each);
  std::vector<ring_node> nodes;
  in_ring_.clear();
  includes_us_ = false;
  for (const auto& [name, each] : by_name) {
    includes_us_ |= each->key == own_key_;
    const offer& offered = each->record.offered;
    nodes.push_back({std::string(name), offered.weight, "", in_ring_.size(), offered.claims});
    in_ring_.push_back(each);
  }
  ring_.assign(std::move(nodes));

  const ring_view ring = ring_.view();
  const session* const own = find(own_key_);
  assigned_to_us_.clear();
  for (shard_id id = 0; id < locations_.size(); ++id) {
    const ring_node* owner = ring.owner_at(id << (32 - shard_bits_));
    locations_[id].target = owner != nullptr ? in_ring_[owner->epoch] : nullptr;
    if (owner != nullptr && locations_[id].target == own) assigned_to_us_.insert(id);
  }
}

void session_table::expand_from_ring() {
  std::map<const session*, shard_set> assigned;
  for (const session* each : in_ring_) {
    if (each->record.requested_hash) assigned.emplace(each, shard_set(shard_bits_));
  }
  if (assigned.empty()) return;
  for (shard_id id = 0; id < locations_.size(); ++id) {
    if (const auto found = assigned.find(locations_[id].target); found != assigned.end())
      found->second.insert(id);
  }
  for (const auto& [each, shards] : assigned)
    try_expand(sessions_.at(each->key).record, shards);
}

void session_table::collect_shard_requests() {
  outdated_.for_each([this](shard_id id) { locations_[id] = {.target = locations_[id].target}; });
  moving_ = moving_ - outdated_;
  ready_to_move_ = ready_to_move_ - outdated_;
  requested_by_others_.clear();
  bool has_unknown_hash = false;
  bool are_all_requested = false;
  for (const auto& entry : sessions_) {
    const session& each = entry.second;
    if (!has_our_shard_bits(each)) {
      are_all_requested |= each.record.shard_bits == 0 || !each.record.requested.empty();
      continue;
    }
    const bool is_ours = each.key == own_key_;
    if (!is_ours) requested_by_others_ |= each.record.requested;
    // An unknown hash counts as a request for all shards. But it is no reason to release a shard to
    // its member, or to forward requests to that member.
    if (each.record.requested_hash) {
      has_unknown_hash = true;
      continue;
    }
    (each.record.requested & outdated_).for_each([&](shard_id id) {
      shard_location& location = locations_[id];
      if (location.target == &each) {
        location.is_requested_by_target = true;
        return;
      }
      moving_.insert(id);
      if (!is_ours) location.source = &each;
    });
  }
  if (are_all_requested) requested_by_others_ = shard_set::all(shard_bits_);

  outdated_.for_each([this](shard_id id) {
    const shard_location& location = locations_[id];
    const bool is_ready = location.target == nullptr || location.is_requested_by_target;
    (is_ready ? ready_to_move_ : moving_).insert(id);
  });
  is_stable_ = moving_.empty() && !has_unknown_hash;
}

std::vector<const session*> session_table::preference_list(shard_id id) const {
  const ring_view ring = ring_.view();
  std::vector<const session*> list;
  for (const ring_node* node : ring.owners_at(id << (32 - shard_bits_), preference_list_size))
    list.push_back(in_ring_[node->epoch]);
  return list;
}

bool session_table::has_session_with(unsigned shard_bits) const {
  return std::ranges::any_of(
      sessions_, [=](const auto& each) { return each.second.record.shard_bits == shard_bits; });
}

const session* session_table::find(const std::string& key) const {
  const auto found = sessions_.find(key);
  return found == sessions_.end() ? nullptr : &found->second;
}

const session* session_table::watched_by(const std::string& key) const {
  if (sessions_.empty()) return nullptr;
  const auto after = sessions_.upper_bound(key);
  return &(after == sessions_.end() ? sessions_.begin() : after)->second;
}

const session* session_table::watcher_of(const std::string& key) const {
  if (sessions_.empty()) return nullptr;
  const auto at = sessions_.lower_bound(key);
  return &std::prev(at == sessions_.begin() ? sessions_.end() : at)->second;
}

}  // namespace lifering::ownership_detail
