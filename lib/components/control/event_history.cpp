#include "control/event_history.hpp"

#include <algorithm>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/timeout.hpp>

#include "control/json.hpp"

namespace lifering::control {
namespace {

/// The JSON fields of a member that an `updated` event reports as changed. The address is not among
/// them, because every event shows it anyway.
constexpr const char* changeable_fields[] = {"phase", "weight", "service",     "services",
                                             "meta",  "claims", "below_quorum"};

std::vector<std::size_t> hash_fields(const member& subject) {
  json fields = subject;
  fields["claims"] = {subject.claims.pins, subject.claims.segments, subject.claims.dedicated};
  std::vector<std::size_t> hashes;
  for (const char* name : changeable_fields)
    hashes.push_back(std::hash<std::string>()(serialize(fields[name])));
  return hashes;
}

}  // namespace

event_history::event_history(cluster& member)
    : max_members_(monitor(member).settings().limits.members +
                   monitor(member).settings().limits.tombstones),
      has_joined_(monitor(member).connectivity() == connectivity::joined),
      host_(member, *this) {
  host_.on_event([this](const event& change) { record(change); });
  const base::unique_lock lock(mutex_);
  const auto add = [this](const lifering::member& each) LIFERING_REQUIRES(mutex_) {
    members_.try_emplace(each.name,
                         member_record{each.state, each.phase, {}, {}, hash_fields(each)});
  };
  add(member.self());
  for (const auto& each : member.members())
    add(each);
}

void event_history::record(const event& change) {
  json object = change;
  if (object["number"] == 0) return;  // It has happened before this history began.
  const base::unique_lock lock(mutex_);
  if (const auto* about = std::get_if<member_event>(&change)) {
    const member& subject = about->subject;
    member_record& known = members_[subject.name];
    const auto old_hashes = std::exchange(known.field_hashes, hash_fields(subject));
    const bool is_update = about->kind == event_kind::updated;
    if (!is_update) known.changed_at = about->time;
    if (about->kind == event_kind::joined) {
      const bool is_new = subject.phase == member_phase::joining ||
                          (subject.phase == member_phase::serving && has_joined_);
      known.phase_began_at = is_new ? std::optional(about->time) : std::nullopt;
    } else if (!old_hashes.empty() && known.phase != subject.phase) {
      known.phase_began_at = about->time;
    }
    known.state = subject.state;
    known.phase = subject.phase;
    for (std::size_t i = 0; is_update && i < old_hashes.size(); ++i)
      if (old_hashes[i] != known.field_hashes[i]) object["changed"].push_back(changeable_fields[i]);
  }
  if (const auto* contact = std::get_if<connectivity_event>(&change))
    has_joined_ = contact->connectivity == connectivity::joined;
  if (members_.size() > max_members_) {
    members_.erase(std::ranges::min_element(
        members_, {}, [](const auto& each) { return each.second.changed_at; }));
  }
  events_.emplace(object["number"].get<std::uint64_t>(), "data: " + serialize(object) + "\n\n");
  if (events_.size() > max_events) events_.erase(events_.begin());
  recorded_.notify_all();
}

std::uint64_t event_history::newest() const {
  const base::unique_lock lock(mutex_);
  return events_.empty() ? 0 : events_.rbegin()->first;
}

std::string event_history::read(std::uint64_t& position, std::chrono::milliseconds wait) const {
  const auto has_unread = [&]() LIFERING_REQUIRES(mutex_) {
    return events_.upper_bound(position) != events_.end();
  };
  base::unique_lock lock(mutex_);
  if (wait.count() > 0) recorded_.wait_for(lock, detail::bounded(wait), has_unread);
  std::string text;
  for (auto each = events_.upper_bound(position); each != events_.end(); ++each) {
    text += each->second;
    position = each->first;
  }
  return text;
}

std::optional<event_history::time_point> event_history::changed_at(const std::string& name) const {
  const base::unique_lock lock(mutex_);
  const auto found = members_.find(name);
  return found == members_.end() ? std::nullopt : found->second.changed_at;
}

std::optional<event_history::time_point> event_history::since(const member& subject) const {
  const base::unique_lock lock(mutex_);
  const auto found = members_.find(subject.name);
  if (found == members_.end()) return std::nullopt;
  const member_record& known = found->second;
  // The member list changes before the event arrives.
  if (known.state != subject.state || known.phase != subject.phase) return std::nullopt;
  return subject.state == member_state::alive ? known.phase_began_at : known.changed_at;
}

}  // namespace lifering::control
