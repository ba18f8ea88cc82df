#include "swim/membership/membership.hpp"

#include <algorithm>
#include <span>
#include <utility>

#include "base/check.hpp"

namespace lifering::swim {
namespace {

/// Returns 0 for an observer (weight 0) and 1 for any other member. A newcomer counts as the
/// replacement of a departed member only if both are of the same class.
std::size_t replacement_class(const swim::record& record) noexcept {
  return record.weight.owns_nothing() ? 0 : 1;
}

}  // namespace

// What a record would change.

bool membership::is_excluded(const record& incoming) const noexcept {
  const member_index id = shared_.table.find(incoming.name());
  return id != no_member && id != shared_.self_index() &&
         excludes(shared_.record_of(id).epoch, incoming.epoch);
}

bool membership::adds_member(const record& incoming) const noexcept {
  const member_index id = shared_.table.find(incoming.name());
  if (id == no_member || id == shared_.self_index()) return id == no_member;
  const member_entry& known = shared_.table.at(id);
  if (incoming.epoch != known.record->epoch) return !is_excluded(incoming);
  return !known.present() && precedence{incoming.epoch, incoming.incarnation} > known.precedence();
}

bool membership::has_moved(const record& incoming) const noexcept {
  const member_index id = shared_.find_epoch(incoming);
  if (!shared_.is_present(id)) return false;
  const record& known = shared_.record_of(id);
  return incoming.incarnation > known.incarnation && incoming.address != known.address;
}

bool membership::keeps_name(member_index id) const noexcept {
  // A suspect may only be paused. Its protection has a time limit, because an isolated member keeps
  // its peers suspected indefinitely. Evidence: the scenario duplicate-during-short-pause.
  return shared_.is_alive(id) ||
         (shared_.is_present(id) &&
          shared_.now() - shared_.table.at(id).since < shared_.timing.tolerated_outage);
}

// Gossip.

void membership::apply(const update& item, member_index from) {
  if (shared_.is_self(item.member_name())) return local_.on_update(item, from);
  if (item.kind == update_kind::alive) return apply_alive(item.record);
  const member_index id = shared_.table.find(item.member_name());
  if (id == no_member) return;
  if (const std::uint64_t epoch = shared_.record_of(id).epoch; epoch != item.member_epoch()) {
    // A process may raise its epoch, and leave before we hear of that. Evidence: the scenario
    // leave-with-a-new-epoch.
    const bool has_left = item.kind == update_kind::left && !item.is_forced &&
                          epoch < item.member_epoch() &&
                          is_same_process(epoch, item.member_epoch());
    if (has_left) apply_left(id, shared_.table.at(id).incarnation, false);
    return;
  }
  if (item.kind == update_kind::suspect) return detector_.on_suspect(id, item);
  if (item.kind == update_kind::failed) return detector_.on_failed(id, item);
  on_left(id, item.incarnation, item.is_forced);
}

void membership::apply_alive(const record_ptr& incoming) {
  const member_index id = shared_.table.find(incoming->name());
  LIFERING_CHECK(id != shared_.self_index());
  if (id == no_member) return insert(incoming);
  const member_entry& known = shared_.table.at(id);
  if (precedence{incoming->epoch, incoming->incarnation} > known.precedence())
    return replace(id, incoming);
  if (known.present() && incoming->epoch == known.record->epoch &&
      incoming->incarnation > known.record->incarnation) {
    // The record is newer than the stored one, but we have already heard that this version of it is
    // suspected. So we store the record and keep the member suspect.
    const record_ptr before = known.record;
    shared_.set_entry(id, shared_.intern(incoming), known.incarnation, known.state);
    report_change(id, *before);
    on_record_(id, record_change::update);
  }
}

void membership::insert(const record_ptr& incoming) {
  if (!check_member_limit()) return;
  const member_index id = shared_.add_member(incoming);
  ++shared_.counters.updates_new;
  auto& join_times = join_times_[replacement_class(*incoming)];
  if (join_times.size() == max_join_times) join_times.erase(join_times.begin());
  join_times.push_back(shared_.now());
  shared_.notify(event_kind::joined, id);
  shared_.overload.on_joins(shared_.now(), 1);
  shared_.gossip.put(id, gossip_class::join, shared_.update_of(id));
  on_record_(id, record_change::new_name);
}

void membership::replace(member_index id, const record_ptr& incoming) {
  const member_entry before = shared_.table.at(id);
  if (!before.present() && !check_member_limit()) return;
  const bool is_new_epoch = incoming->epoch != before.record->epoch;
  // The member is returning, and may never have heard that we had declared it failed. We send it
  // that update, so that its application learns that others have owned its keys meanwhile.
  // Evidence: the test "when a partition heals, every member learns that the other side had
  // declared it failed".
  if (!before.present() && !is_new_epoch) shared_.send_update(*incoming, id);
  detector_.dismiss(id);
  shared_.set_entry(id, shared_.intern(incoming), incoming->incarnation, member_state::alive);
  ++shared_.counters.updates_new;
  if (!before.present()) {
    shared_.notify(event_kind::joined, id);
  } else if (is_new_epoch) {
    shared_.notify(event_kind::updated, id);
  } else {
    if (!before.alive()) shared_.notify(event_kind::recovered, id);
    report_change(id, *before.record);
  }
  const bool is_urgent = is_new_epoch || !before.alive();
  // Every member of a mass start also announces that it serves, which is part of its join.
  // Evidence: the scenario join-overloaded.
  const bool is_joining = before.record->phase == member_phase::joining;
  const gossip_class usual = is_joining ? gossip_class::join : gossip_class::metadata;
  shared_.gossip.put(id, is_urgent ? gossip_class::refutation : usual, shared_.update_of(id));
  on_record_(id,
             is_new_epoch || !before.present() ? record_change::comeback : record_change::update);
}

void membership::report_change(member_index id, const record& before) {
  const member_entry& known = shared_.table.at(id);
  if (same_for_application(before, *known.record)) {
    shared_.emit(member_renewed{known.record, known.incarnation, known.state});
  } else {
    shared_.notify(event_kind::updated, id);
  }
}

bool membership::check_member_limit() noexcept {
  if (shared_.table.present() < shared_.settings.limits.members) return true;
  return reject(shared_.counters.dropped_member_limit);
}

void membership::on_left(member_index id, std::uint64_t incarnation, bool is_forced) {
  if (!is_forced || !shared_.is_present(id)) return apply_left(id, incarnation, is_forced);
  // The operator may have been on the wrong side of a partition. So a force-leave never removes a
  // member that we have not found to have failed. If we find that later, we learn of the
  // force-leave from anti_entropy::check_tombstone(). Evidence: the scenario
  // force-leave-on-the-wrong-side.
  if (incarnation >= shared_.table.at(id).incarnation) detector_.verify_accusation(id, incarnation);
}

void membership::apply_left(member_index id, std::uint64_t incarnation, bool is_forced) {
  const member_entry& known = shared_.table.at(id);
  if (precedence{known.record->epoch, incarnation, member_state::left, is_forced} <=
      known.precedence())
    return;
  const bool was_present = known.present();
  detector_.dismiss(id);
  shared_.set_entry(id, nullptr, std::clamp(incarnation, known.incarnation, max_incarnation),
                    member_state::left);
  shared_.table.mark_forced(id, is_forced);
  ++shared_.counters.updates_new;
  if (was_present) shared_.notify(event_kind::left, id);
  // Probe the last peer now, because we count as one of a pair only after its next ack.
  // Evidence: the scenario hang-after-scale-down.
  if (was_present && shared_.peer_count() == 1)
    shared_.request_probe(shared_.table.others().front());
  shared_.gossip.put(id, gossip_class::leave, shared_.update_of(id));
}

bool membership::force_leave(std::string_view name) {
  const member_index id = shared_.table.find(name);
  if (id == no_member || id == shared_.self_index()) return false;
  // A member that reaches no peer lacks a witness, and declares no failures. So its operator must
  // be able to name a suspect. Evidence: the scenario survivor-runs-force-leave-early.
  const bool is_cut_off = detector_.isolated() || detector_.suspicions() == shared_.peer_count();
  const member_state state = shared_.table.at(id).state;
  if (state != member_state::failed && !(state == member_state::suspect && is_cut_off))
    return false;
  apply_left(id, shared_.table.at(id).incarnation, true);
  return true;
}

// Views of peers.

bool membership::merge(const view_entry& incoming, member_index from) {
  const swim::record& record = *incoming.record;
  if (shared_.is_self(record.name())) {
    // A rival that is merely suspected may be running.
    const bool is_rival = incoming.present() && record.epoch != shared_.self()->epoch;
    local_.on_update(to_update(is_rival ? view_entry{incoming.record} : incoming), no_member);
    return record.epoch < shared_.self()->epoch ||
           incoming.incarnation < shared_.self()->incarnation;
  }
  const member_index id = shared_.table.find(record.name());
  if (id == no_member || record.epoch > shared_.record_of(id).epoch) {
    if (incoming.present()) {
      apply_alive(incoming.record);
    } else {
      merge_new_tombstone(incoming, id);
    }
    return false;
  }
  const member_entry& known = shared_.table.at(id);
  if (record.epoch < known.record->epoch) return true;
  if (incoming.state == member_state::left) {
    on_left(id, incoming.incarnation, incoming.is_forced);
    return precedence{record.epoch, incoming.incarnation, incoming.state, incoming.is_forced} <
           known.precedence();
  }
  // We store the peer's record if it is newer, unless both tables list the member as failed:
  // apply_alive() would mark it as alive.
  if (record.incarnation > known.record->incarnation && (incoming.present() || known.present())) {
    apply_alive(incoming.record);
  }
  const precedence reported{record.epoch, incoming.incarnation, incoming.state};
  if (incoming.state != member_state::alive && known.present() && reported >= known.precedence()) {
    detector_.on_accusing_entry(id, incoming, from);
  }
  return reported < known.precedence();
}

// Tombstones.

void membership::merge_new_tombstone(const view_entry& incoming, member_index id) {
  if (id == no_member) {
    // We take over the age of the dead member's entry (tombstone) from the peer. If the age
    // restarted at each member, the entry would be passed around and never expire.
    // Evidence: the scenario tombstones-expire.
    const base::duration age = std::chrono::seconds(incoming.age_seconds);
    if (age >= shared_.timing.tombstone_time) return;
    id = shared_.table.insert(shared_.intern(incoming.record), incoming.incarnation, incoming.state,
                              true, shared_.now() - age, shared_.random);
    shared_.table.mark_forced(id, incoming.is_forced);
  } else if (!shared_.is_present(id)) {
    replace_by_tombstone(id, incoming);
  } else if (std::ranges::none_of(unverified_,
                                  [id](const auto& entry) { return entry.id == id; })) {
    unverified_.push_back({id, incoming, shared_.now()});
    detector_.request_refutation(id, incoming.record, incoming.incarnation);
    shared_.request_probe(id);
  }
}

void membership::on_heard(std::string_view name, std::uint64_t epoch) {
  // We compare only the salts (the random bits of an epoch, which a process never changes), because
  // the member responds to the report by raising its epoch.
  std::erase_if(unverified_, [&](const pending_tombstone& entry) {
    const record_ptr& known = shared_.table.at(entry.id).record;
    return known && known->name() == name && is_same_process(known->epoch, epoch);
  });
}

void membership::replace_by_tombstone(member_index id, const view_entry& newer) {
  LIFERING_CHECK(!newer.present() && newer.record->epoch > shared_.record_of(id).epoch);
  const bool was_present = shared_.is_present(id);
  detector_.dismiss(id);
  shared_.gossip.remove(id);
  shared_.set_entry(id, newer.record, newer.incarnation, newer.state);
  shared_.table.mark_forced(id, newer.is_forced);
  if (!was_present) return;
  shared_.notify(newer.state == member_state::left ? event_kind::left : event_kind::failed, id);
}

std::vector<view_entry> membership::unreplaced() const {
  std::vector<member_index> tombstones;
  for (member_index id = 0; id < shared_.table.index_limit(); ++id) {
    const member_entry& other = shared_.table.at(id);
    if (other.record && !other.present() && other.ever_heard && id != shared_.self_index())
      tombstones.push_back(id);
  }
  // Each newcomer replaces one departed member. We match the most recent departures first, so that
  // a member that went long ago does not use up the newcomer that replaced a recent one.
  const auto heard = [this](member_index id) { return shared_.table.at(id).heard; };
  std::ranges::sort(tombstones, std::greater(), heard);
  std::vector<view_entry> found;
  std::array unused{std::span(join_times_[0]), std::span(join_times_[1])};
  for (const member_index id : tombstones) {
    auto& newcomers = unused[replacement_class(shared_.record_of(id))];
    if (!newcomers.empty() && newcomers.back() > heard(id)) {
      newcomers = newcomers.first(newcomers.size() - 1);
    } else {
      found.push_back(shared_.view_entry_of(id));
    }
  }
  return found;
}

void membership::expire_tombstones() {
  while (shared_.table.oldest_tombstone() != no_member) {
    const member_index oldest = shared_.table.oldest_tombstone();
    LIFERING_CHECK(oldest != shared_.self_index());
    const bool expired =
        shared_.now() - shared_.table.at(oldest).since >= shared_.timing.tombstone_time;
    if (!expired && shared_.table.tombstones() <= shared_.settings.limits.tombstones) return;
    if (!expired) ++shared_.counters.tombstones_evicted;
    shared_.gossip.remove(oldest);
    shared_.table.erase(oldest);
  }
}

void membership::advance() {
  while (next_deadline() <= shared_.now()) {
    const pending_tombstone due = std::move(unverified_.front());
    unverified_.erase(unverified_.begin());
    const member_entry& known = shared_.table.at(due.id);
    const record& newer = *due.newer.record;
    const bool applies =
        known.record && known.record->name() == newer.name() && known.record->epoch < newer.epoch;
    if (applies) replace_by_tombstone(due.id, due.newer);
  }
  expire_tombstones();
}

base::time_point membership::next_deadline() const noexcept {
  return unverified_.empty() ? base::never
                             : unverified_.front().notified_at + 2 * shared_.probe_interval();
}

void membership::postpone() noexcept {
  for (pending_tombstone& tombstone : unverified_)
    if (tombstone.postponed.allow_another()) tombstone.notified_at = shared_.now();
}

}  // namespace lifering::swim
