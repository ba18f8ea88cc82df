#include "ownership/group_state.hpp"

#include <algorithm>
#include <utility>

namespace lifering::ownership_detail {
namespace {

/// The counter in fencing tokens is increased to at least the wall clock's milliseconds. A clock
/// beyond this value (the year 2109) is ignored, since it would use up the counter's range.
constexpr wall_time max_plausible_wall_time = wall_time{1} << 42;
constexpr std::size_t max_crashes_remembered = 32;

}  // namespace

const char* group_state::read(const std::vector<lease_record>& records) {
  const auto found = std::ranges::find(records, group_record_name, &lease_record::key);
  const bool is_there = found != records.end();
  const auto before =
      std::exchange(record_, is_there ? decode_group_record(found->value) : std::nullopt);
  version_ = is_there ? found->version : "";
  if (record_) highest_term_ = std::max(highest_term_, record_->term);
  if (!before || (is_there && !record_)) return nullptr;
  if (!record_ || record_->store_id != before->store_id) return "the store was wiped or replaced";
  return record_->term < before->term ? "the fencing token counter decreased" : nullptr;
}

void group_state::note_crashes(const std::vector<session>& revoked, wall_time now) {
  unwritten_crashes_.insert(unwritten_crashes_.end(), revoked.begin(), revoked.end());
  std::erase_if(unwritten_crashes_, [&](const session& each) { return !add_crash(each, now); });
}

/// Adds one crash to the record, and returns whether the record has changed.
bool group_state::add_crash(const session& revoked, wall_time now) {
  // Ignore the crash of a member with weight 0. It held no shards, so its crash did no harm.
  if (!record_ || revoked.record.offered.weight.owns_nothing()) return false;
  auto& crashes = record_->crashes;
  std::erase_if(crashes, [&](const auto& each) { return !each.second.is_recent(now); });
  crash_history& history = crashes[revoked.record.member];
  // Skip a crash that is already counted. The names of lease records sort by their time of
  // creation, so a record that isn't newer than `last_session` has been seen before.
  if (history.last_session >= revoked.key) return false;
  history.last_session = revoked.key;
  // Track how long the member runs between crashes. The uptime before its first crash is left out,
  // since that may have been months and says nothing about a crash loop.
  if (++history.count > 1)
    history.longest_uptime = std::max(history.longest_uptime, revoked.record.age);
  history.last_at = now;
  if (crashes.size() > max_crashes_remembered) {
    crashes.erase(std::ranges::min_element(crashes, {},
                                           [](const auto& each) { return each.second.last_at; }));
  }
  return true;
}

void group_state::plan(const session_table& sessions, bool needs_new_term, base::rng& random) {
  planned_record_ = record_.value_or(group_record{.store_id = random.next() | 1});
  planned_record_.digest = sessions.digest();
  if (!record_ || !sessions.has_session_with(record_->shard_bits))
    planned_record_.shard_bits = sessions.shard_bits();
  if (needs_new_term || !matches(sessions) || !unwritten_crashes_.empty() ||
      record_->shard_bits != planned_record_.shard_bits) {
    need_ = need::write;
  } else {
    is_failing_ = false;
  }
}

lease_record group_state::write(wall_time now) {
  planned_record_.term = std::max(highest_term_ + 1, now < max_plausible_wall_time ? now : 0);
  return {group_record_name, version_, encode(planned_record_)};
}

void group_state::written(const std::string& version) {
  is_failing_ = false;
  need_ = version.empty() ? need::read : need::nothing;
  if (version.empty()) return;
  unwritten_crashes_.clear();
  record_ = planned_record_;
  version_ = version;
  highest_term_ = planned_record_.term;
}

}  // namespace lifering::ownership_detail
