#include "ownership/key_machine.hpp"

#include <algorithm>
#include <array>
#include <bit>
#include <tuple>

#include "base/check.hpp"
#include "base/text.hpp"

namespace lifering::ownership_detail {
namespace {

using namespace std::chrono_literals;

/// The range of the backoff before `acquire` or `start` is called again after a failure.
constexpr duration min_start_pause = 50ms;
constexpr duration max_start_pause = 2s;
/// For how long the status mentions a handler that has failed.
constexpr duration error_shown_for = 5s;

std::string name_of(handler_kind kind) {
  return std::array{"acquire", "release", "start", "stop"}.at(static_cast<std::size_t>(kind));
}

/// The stage in which a key begins its way through a lane.
key_stage first_stage_in(lane_id id, key_stage current) {
  if (id == acquire_lane) return key_stage::acquiring;
  if (id == restart_lane) return key_stage::starting;
  if (id == stop_lane) return key_stage::stopping;
  return current == key_stage::paused ? key_stage::releasing : key_stage::quiescing;
}

/// When to check again whether the running requests of a key have ended, since nothing notifies us
/// of that. The interval grows with the time waited.
time_point next_drain_poll(time_point waiting_since, time_point now) {
  return now + std::clamp<duration>((now - waiting_since) / 8, 1ms, 50ms);
}

/// The earliest of the times that lie after `now`, or `never` if there is none.
time_point earliest_after(time_point now, std::initializer_list<time_point> times) {
  time_point earliest = base::never;
  for (const time_point each : times) {
    if (each > now) earliest = std::min(earliest, each);
  }
  return earliest;
}

/// The earliest time in a container of pairs that is ordered by time, or `never` if it is empty.
time_point first_time_in(const auto& by_time) {
  return by_time.empty() ? base::never : by_time.begin()->first;
}

}  // namespace

key_machine::key_machine(const settings& given, leases& shards, base::rng random)
    : settings_(given),
      leases_(shards),
      random_(random),
      tracked_(given.shard_bits),
      shards_(std::size_t{1} << given.shard_bits),
      exhausted_(given.shard_bits),
      occupied_(given.shard_bits) {}

// --- Inputs ---

void key_machine::enter(request_id id, std::string_view key, time_point now, time_point deadline) {
  follow_lease(now);
  key_state& state = find_or_add(key);
  state.requests.insert(id);
  requests_.emplace(id, waiting_request{&state, now, deadline});
  request_deadlines_.emplace(deadline, id);
  advance_key(state, now);
}

void key_machine::reject(request_id id, const result<>& reason, time_point now) {
  const auto found = requests_.find(id);
  if (found == requests_.end()) return;
  key_state& key = *found->second.key;
  respond(id, failure(reason));
  advance_key(key, now);
}

void key_machine::keep_active(std::string_view key, time_point now) {
  key_state& state = find_or_add(key);
  state.is_kept_active = true;
  advance_key(state, now);
}

void key_machine::deactivate(std::string_view key, time_point now) {
  key_state& state = find_or_add(key);
  state.is_kept_active = false;
  if (state.tenure) state.tenure->deactivate();
  advance_key(state, now);
}

void key_machine::handler_finished(const tenure_data& data, const result<>& outcome,
                                   time_point now) {
  follow_lease(now);
  key_state& key = find_or_add(data.key);
  LIFERING_CHECK(key.tenure && key.tenure->data().get() == &data && key.tenure->handler());
  key_tenure& tenure = *key.tenure;
  const handler_kind ended = *tenure.handler();
  --running_calls_;
  stuck_keys_.erase(data.key);
  if (!outcome) {
    ++counters_.failed;
    log(notice::kind::handler_failed, "The " + name_of(ended) + " handler failed for key " +
                                          base::quoted(data.key) + ": " + outcome.message());
  }

  const duration took = now - tenure.since();
  if (!outcome && tenure.is_starting()) note_start_failure(key, outcome, now);
  const bool is_release_due = key.lane() == release_lane && needs_release(key, now);
  set_stage(key, tenure.stage_after_handler(static_cast<bool>(outcome), is_release_due), now);

  if (ended == handler_kind::acquire && !outcome) {
    end_tenure(key);
  } else if (ended == handler_kind::acquire) {
    if (!tenure.is_lost() && ++counters_.acquired == 1) recent_error_ = {};
  } else if (ended == handler_kind::start && outcome) {
    key.start_backoff = {};
    // The requests that have waited for this start are admitted even if the shard is draining by
    // now, and its gate is closed.
    if (data.is_live && shard_at(key.shard).move.phase() != shard_phase::closing) admit_all(key);
  } else if (ended == handler_kind::release) {
    if (outcome) return release_succeeded(key, now);
    release_failed(key, outcome, took, now);
  }
  advance_key(key, now);
}

time_point key_machine::advance(time_point now) {
  follow_lease(now);
  if (followed_revision_ != leases_.revision()) follow_shards(now);
  if (now >= release_deadline()) abandon_unreleased_keys(now);
  while (first_time_in(timers_) <= now)
    advance_key(*timers_.begin()->second, now);
  lanes_.note_hung_calls(has_deadline(), now);
  begin_moves(leases_.shards_to_release(now), now);
  if (!exhausted_.empty()) begin_moves(exhausted_, now);

  time_point next = base::never;
  // The iterator moves on first, because advance_move() may erase the shard from the set.
  for (auto each = moving_shards_.begin(); each != moving_shards_.end();)
    next = earliest_after(now, {next, advance_move(*each++, now)});
  for (const lane_id id : all_lanes) {
    for (const lane_priority priority : {with_requests, without_requests, release_retry})
      start_queued_calls({id, priority}, now);
    next = earliest_after(now, {next, lanes_.next_hung_at(id, has_deadline())});
  }
  // Expire requests last, so that even one with a timeout of 0 first triggers `acquire` above.
  while (first_time_in(request_deadlines_) <= now) {
    const request_id id = request_deadlines_.begin()->second;
    reject(id, reason_of_timeout(*requests_.at(id).key, now), now);
  }

  return earliest_after(
      now, {next, has_lease_ ? valid_until() : base::never, first_time_in(timers_),
            first_time_in(request_deadlines_), leases_.releases_all_at(), release_deadline()});
}

// --- The lease and the shards ---

template <class Change>
void key_machine::visit_keys(shard_state& shard, time_point now, Change change) {
  for (auto each = shard.keys.begin(); each != shard.keys.end();) {
    key_state& key = (each++)->second;  // advance_key() may erase the key.
    if (key.tenure) static_cast<void>(change(key));
    advance_key(key, now);
  }
}

key_machine::shard_state& key_machine::find_or_add_shard(shard_id id) {
  if (!tracked_.contains(id)) {
    shards_[id] = &shard_states_.emplace_back();
    tracked_.insert(id);
    update_holder(id);
  }
  return shard_at(id);
}

void key_machine::update_holder(shard_id id) {
  shard_state& shard = shard_at(id);
  route path = leases_.route_of(id, has_lease_);
  if (path.needs_fresh_list) path.to = nullptr;
  if (path.to == shard.holder) return;
  const base::unique_lock lock(shard.mutex);
  shard.holder = std::move(path.to);
}

void key_machine::follow_lease(time_point now) {
  if (has_lease_ && validity_->extend(valid_until(), now)) return;
  if (std::exchange(has_lease_, false)) {
    // Without a lease, requests are forwarded to different members. This makes follow_shards()
    // compute the destinations again.
    followed_revision_.reset();
    if (counters_.active > 0 && !leases_.held().empty()) {
      log(notice::kind::lease_expired, "This member's lease expired. Paused " +
                                           std::to_string(counters_.active) +
                                           " keys until the lease is renewed.");
    }
    for (shard_state& shard : shard_states_)
      visit_keys(shard, now, [this](key_state& key) { key.tenure->invalidate(out_.stops); });
  }
  if (now >= valid_until()) return;
  validity_->restart(valid_until());
  has_lease_ = true;
  followed_revision_.reset();
  for (shard_state& shard : shard_states_) {
    // No `release` could run without a lease, so restart the timeout of the shard's move.
    shard.move.restart_closing_timeout(now);
    visit_keys(shard, now);
  }
}

void key_machine::follow_shards(time_point now) {
  (leases_.held() - tracked_).for_each([this](shard_id id) { find_or_add_shard(id); });
  shard_set changed = leases_.take_changed_shards() & tracked_;
  if (!has_lease_ || !followed_revision_) changed = tracked_;
  followed_revision_ = leases_.revision();
  changed.for_each([&](shard_id id) {
    update_holder(id);
    shard_state& shard = shard_at(id);
    const std::uint64_t term = leases_.term(id);
    if (std::exchange(shard.term, term) == term) return;
    shard.tenures_begun = 0;
    exhausted_.erase(id);
    set_phase(id, term != 0 ? shard_phase::open : shard_phase::not_held, now);
    visit_keys(shard, now, [&](key_state& key) { mark_lost(key, now); });
  });
  for (auto each = requests_.begin(); each != requests_.end();) {
    const request_id id = each->first;
    advance_key(*each->second.key, now);
    each = requests_.upper_bound(id);
  }
}

void key_machine::set_phase(shard_id id, shard_phase phase, time_point now,
                            const std::string* unreleased_key) {
  shard_state& shard = shard_at(id);
  base::unique_lock lock(shard.mutex);
  shard.move.set_phase(phase, now, unreleased_key);
  lock.unlock();
  if (shard.move.is_moving()) {
    moving_shards_.insert(id);
  } else {
    moving_shards_.erase(id);
  }
}

// --- Moves ---

// The time at which we abandon the keys that are not released yet, or `never`. There is such a
// deadline while this member leaves, and while other members use a different lease store and so may
// hold our keys too.
time_point key_machine::release_deadline() const {
  const auto conflict_since = leases_.conflict_since();
  return std::min(leases_.leave_deadline(),
                  conflict_since ? *conflict_since + settings_.lease : base::never);
}

void key_machine::abandon_unreleased_keys(time_point now) {
  const std::uint64_t lost_before = counters_.lost;
  leases_.held().for_each([&](shard_id id) {
    shard_state& shard = shard_at(id);
    if (shard.move.phase() == shard_phase::closing && shard.tenures_held == 0) return;
    set_phase(id, shard_phase::closing, now);
    visit_keys(shard, now, [&](key_state& key) { mark_lost(key, now); });
  });
  if (counters_.lost == lost_before) return;
  log(notice::kind::keys_abandoned,
      std::to_string(counters_.lost - lost_before) +
          " keys were not released before the shutdown deadline. Their in-memory state is lost.");
}

// Starts handing off shards, but only as many at a time as it takes to keep the `release` handlers
// busy. The other shards continue serving requests.
void key_machine::begin_moves(const shard_set& shards_to_move, time_point now) {
  std::size_t draining = 0;  // The number of keys in shards that have just begun to drain.
  const auto count = [&](const shard_state& shard) {
    // Count only the shards that have just begun to drain. A shard that is waiting for long
    // requests is left out, so that it doesn't keep other shards from starting to move.
    if (shard.move.has_just_begun()) draining += shard.tenures_held;
  };
  const auto is_full = [&] {
    return !lanes_.needs_more_releases(draining, has_deadline(), now) && !leases_.conflict_since();
  };
  for (const shard_id id : moving_shards_)
    count(shard_at(id));
  if (is_full()) return;

  const auto try_begin = [&](shard_id id) {
    const shard_state& shard = shard_at(id);
    if (has_deadline() ? !shard.move.is_served() : shard.move.phase() != shard_phase::open)
      return false;
    begin_move(id, now);
    count(shard);
    return true;
  };
  // A shard without keys needs no handler, so it doesn't wait for its turn. Thousands of others may
  // be waiting, and we get here after each handler call, so we visit only those that can begin.
  shards_to_move.for_each_except(occupied_, try_begin);
  if (has_lease_)
    shards_to_move.for_each_while([&](shard_id id) { return !try_begin(id) || !is_full(); });
}

void key_machine::begin_move(shard_id id, time_point now) {
  set_phase(id, shard_phase::draining, now);
  drain(id, now);
}

time_point key_machine::advance_move(shard_id id, time_point now) {
  shard_state& shard = shard_at(id);
  if (shard.move.phase() == shard_phase::deferred) {
    if (!leases_.shards_to_release(now).contains(id) && !exhausted_.contains(id))
      set_phase(id, shard_phase::open, now);
    return base::never;
  }
  if (shard.move.phase() == shard_phase::draining) {
    const time_point next = drain(id, now);
    if (shard.move.phase() == shard_phase::draining) return next;
  }
  if (shard.tenures_held == 0) {
    if (now < shard.move.held_until()) return shard.move.held_until();
    set_phase(id, shard_phase::not_held, now);
    shard.term = 0;
    leases_.released(id);
    return base::never;
  }
  // During a leave, the shard needs no checks until all its keys are released. note_tenure_gone()
  // then puts it back into `moving_shards_`.
  if (leases_.is_leaving()) moving_shards_.erase(id);
  if (has_deadline() || !has_lease_) return base::never;

  const time_point deadline = shard.move.closing_deadline(settings_.release_timeout);
  if (now < deadline) return deadline;
  const auto oldest_call = std::ranges::min_element(shard.keys, {}, [](const auto& each) {
    const auto& tenure = each.second.tenure;
    if (!tenure || tenure->is_lost()) return std::tuple(2, time_point{});
    return std::tuple(tenure->handler() ? 0 : 1, tenure->since());
  });
  defer_move(oldest_call->second, now);
  return base::never;
}

// We wait for running requests for `release_timeout`. During a leave we wait for at most half of
// the time until its deadline, because `release` needs the other half to save the keys.
duration key_machine::drain_time_limit(time_point since) const {
  if (leases_.conflict_since()) return {};
  return std::min(settings_.release_timeout, (release_deadline() - since) / 2);
}

time_point key_machine::drain(shard_id id, time_point now) {
  shard_state& shard = shard_at(id);
  const auto is_busy = [this](const auto& each) {
    const auto& tenure = each.second.tenure;
    if (!tenure || tenure->is_lost()) return false;
    if (tenure->is_starting()) return !is_stuck(each.second);
    return tenure->data()->has_valid_guards();
  };
  const auto has_late_requests = [&shard] {
    return std::ranges::any_of(shard.keys, [](const auto& each) {
      return each.second.tenure && each.second.tenure->data()->late_guards > 0;
    });
  };
  const duration limit = drain_time_limit(shard.move.since());
  // The lock keeps a new request from being admitted between the check and the closing of the gate.
  base::unique_lock lock(shard.mutex);
  const time_point deadline = shard.move.drain_deadline(limit, now, has_late_requests);
  if (now < deadline && std::ranges::any_of(shard.keys, is_busy)) {
    const bool toggles = now >= shard.move.gate_toggles_at();
    if (toggles) shard.move.toggle_gate(limit, now, random_);
    lock.unlock();
    if (toggles) visit_keys(shard, now);
    return std::min(
        {next_drain_poll(shard.move.since(), now), shard.move.gate_toggles_at(), deadline});
  }
  shard.move.set_phase(shard_phase::closing, now);
  lock.unlock();
  visit_keys(shard, now, [&](key_state& key) {
    key.tenure->forget_release_failures();
    if (key.tenure->stage() != key_stage::acquiring) return invalidate_guards(key);
    mark_lost(key, now);  // A key that is still being acquired has no state to save.
  });
  return base::never;
}

void key_machine::defer_move(key_state& key, time_point now) {
  log(notice::kind::move_is_deferred,
      "Failed to release key " + base::quoted(*key.name) +
          "; its handoff is deferred until the release handler succeeds.");
  set_phase(key.shard, shard_phase::deferred, now, key.name);
  visit_keys(shard_at(key.shard), now);
}

// --- One key ---

key_machine::key_state& key_machine::find_or_add(std::string_view key) {
  const shard_id id = shard_of(key, settings_.shard_bits);
  shard_state& shard = find_or_add_shard(id);
  if (const auto found = shard.keys.find(key); found != shard.keys.end()) return found->second;
  const base::unique_lock lock(shard.mutex);
  auto& [name, state] = *shard.keys.try_emplace(std::string(key)).first;
  state.name = &name;
  state.shard = id;
  if (shard.lookup_cache.size() < 4 * shard.keys.size())
    shard.lookup_cache.assign(std::bit_ceil(4 * shard.keys.size()), nullptr);
  return state;
}

void key_machine::advance_key(key_state& key, time_point now) {
  shard_state& shard = shard_at(key.shard);
  if (key.tenure) advance_tenure(key, now);
  respond_to_requests(key, now);
  if (const auto queue = due_queue(key, now)) lanes_.enqueue(key, *queue);

  const time_point next = next_deadline_of(key, now);
  if (key.timer && (*key.timer)->first == next) return;
  if (key.timer) timers_.erase(*std::exchange(key.timer, std::nullopt));
  if (next != base::never) {
    key.timer = timers_.emplace(next, &key);
  } else if (!key.tenure && !key.is_kept_active && key.requests.empty() && !key.is_queued()) {
    const base::unique_lock lock(shard.mutex);
    shard.lookup_cache[hash_of(*key.name) & (shard.lookup_cache.size() - 1)] = nullptr;
    shard.keys.erase(shard.keys.find(*key.name));
    if (shard.keys.empty()) shard.lookup_cache = std::vector<key_state*>();
  }
}

void key_machine::advance_tenure(key_state& key, time_point now) {
  key_tenure& tenure = *key.tenure;
  const shard_state& shard = shard_at(key.shard);
  if (tenure.stage() == key_stage::paused && tenure.is_lost()) {
    out_.dropped.push_back(tenure.data());
    return end_tenure(key);
  }
  if (now >= handler_deadline(tenure)) mark_stuck(key, now);
  note_use(key, now);

  const bool is_active = tenure.stage() == key_stage::active && tenure.data()->is_live;
  const bool is_draining = shard.move.phase() == shard_phase::draining;
  const bool is_deactivating = tenure.is_deactivated() && !tenure.has_release_failed();
  if (is_active && (is_deactivating || (is_draining && shard.move.is_gate_closed())))
    tenure.request_stop(out_.stops);
  // In a draining shard the key stays open even after that, because the gate may open again.
  set_open(key, is_active && !is_deactivating &&
                    (is_draining || (shard.move.is_served() && !tenure.is_stop_requested())));

  if (tenure.stage() != key_stage::quiescing) return;
  if (tenure.data()->has_valid_guards() && tenure.data()->is_live &&
      now < tenure.since() + drain_time_limit(tenure.since()))
    return tenure.request_stop(out_.stops);
  invalidate_guards(key);
  set_stage(key, key_stage::stopping, now);
}

void key_machine::note_use(key_state& key, time_point now) {
  if (settings_.idle_timeout == duration{} || !key.tenure) return;
  const base::unique_lock lock(shard_at(key.shard).mutex);
  // A request that is running now may end just after this check. Keep `was_used` set, so that the
  // next check still counts the key as used.
  const bool is_in_use = key.tenure->data()->guards != 0 || !key.requests.empty();
  if (std::exchange(key.was_used, is_in_use) || is_in_use) key.tenure->note_use(now);
}

bool key_machine::needs_release(const key_state& key, time_point now) const {
  const key_tenure& tenure = *key.tenure;
  const shard_state& shard = shard_at(key.shard);
  const bool is_idle = settings_.idle_timeout != duration{} && !key.is_kept_active &&
                       now >= tenure.used_at() + settings_.idle_timeout;
  return now >= tenure.release_retry_at() &&
         (shard.move.phase() == shard_phase::closing || shard.move.unreleased_key() == key.name ||
          tenure.is_deactivated() || is_idle);
}

void key_machine::set_open(key_state& key, bool is_open) {
  if (is_open == (key.open_tenure != nullptr)) return;
  if (is_open) key.tenure->data()->are_guards_valid = true;
  const base::unique_lock lock(shard_at(key.shard).mutex);
  key.open_tenure = is_open ? key.tenure->data() : nullptr;
}

void key_machine::invalidate_guards(key_state& key) {
  const bool has_interrupted = key.tenure->invalidate_guards(out_.stops);
  if (!has_interrupted || !key.tenure->data()->is_live || leases_.conflict_since()) return;
  log(notice::kind::guards_overdue,
      "A request for key " + base::quoted(*key.name) +
          " exceeded release_timeout while the key was being released. The request must stop using "
          "the key. Long-running requests should check tenure::stop_token() and stop early.");
}

void key_machine::mark_stuck(key_state& key, time_point now) {
  if (!stuck_keys_.insert(*key.name).second) return;
  key.tenure->request_stop(out_.stops);
  std::string text = describe_stuck(key, now) + '.';
  if (const std::size_t count = lanes_.size(key.lane());
      count >= std::max<std::size_t>(2, settings_.max_calls / 4)) {
    text += ' ' + std::to_string(count) +
            " calls to this handler are running concurrently. If the handler is slow because your "
            "database is overloaded, reduce ownership_options::max_threads (currently " +
            std::to_string(settings_.max_calls) + ").";
  }
  log(notice::kind::handler_is_stuck, std::move(text));
}

std::string key_machine::describe_stuck(const key_state& key, time_point now) const {
  const auto age = std::chrono::duration_cast<milliseconds>(now - key.tenure->since());
  return "Key " + base::quoted(*key.name) + " is stuck: its " + name_of(*key.tenure->handler()) +
         " handler has been running for " + std::to_string(age.count()) + " ms";
}

void key_machine::mark_lost(key_state& key, time_point now) {
  key_tenure& tenure = *key.tenure;
  if (tenure.is_lost()) return;
  tenure.mark_lost(out_.stops);
  note_tenure_gone(key.shard);
  // Delay the handoff of the shard, so that the application's background job for this key can stop
  // before another member starts the same job.
  if (tenure.stage() != key_stage::paused)
    shard_at(key.shard).move.hold_until(now + settings_.lease / 8);
  if (tenure.stage() == key_stage::acquiring) return;
  ++counters_.lost;
  if (leases_.is_leaving()) ++counters_.lost_in_leave;
}

void key_machine::end_tenure(key_state& key) {
  key.tenure->invalidate(out_.stops);
  if (!key.tenure->is_lost()) note_tenure_gone(key.shard);
  key.tenure.reset();
  --counters_.active;
}

void key_machine::note_tenure_gone(shard_id id) {
  if (--shard_at(id).tenures_held > 0) return;
  occupied_.erase(id);
  if (shard_at(id).move.phase() == shard_phase::closing) moving_shards_.insert(id);
}

time_point key_machine::next_deadline_of(const key_state& key, time_point now) const {
  const handler_backoff& retry = key.start_backoff;
  if (!key.tenure) {
    // A key whose start has failed is remembered for a while, so that its next pause is longer.
    const time_point forget_at =
        retry.failures > 0 ? retry.until + 2 * max_start_pause : base::never;
    return earliest_after(now, {retry.until, forget_at});
  }
  const key_tenure& tenure = *key.tenure;
  const bool may_become_idle =
      settings_.idle_timeout != duration{} && key.open_tenure && !key.is_kept_active;
  return earliest_after(
      now,
      {retry.until, handler_deadline(tenure), tenure.release_retry_at(),
       tenure.stage() == key_stage::quiescing ? next_drain_poll(tenure.since(), now) : base::never,
       may_become_idle ? now + settings_.idle_timeout / 6 : base::never});
}

// --- The handlers of a key ---

time_point key_machine::handler_deadline(const key_tenure& tenure) const {
  if (tenure.stage() == key_stage::releasing) return tenure.since() + settings_.release_timeout;
  return tenure.handler() ? tenure.since() + settings_.handler_timeout : base::never;
}

std::optional<queue_id> key_machine::due_queue(const key_state& key, time_point now) const {
  const shard_state& shard = shard_at(key.shard);
  const lane_priority rank = key.requests.empty() ? without_requests : with_requests;
  const bool may_start =
      has_lease_ && !shard.move.is_gate_closed() && now >= key.start_backoff.until;
  if (!key.tenure) {
    const bool is_wanted = key.is_kept_active || !key.requests.empty();
    if (is_wanted && may_start && !exhausted_.contains(key.shard)) return {{acquire_lane, rank}};
    return std::nullopt;
  }
  const key_tenure& tenure = *key.tenure;
  if (tenure.stage() != key_stage::active && tenure.stage() != key_stage::paused)
    return std::nullopt;
  const bool is_paused = tenure.stage() == key_stage::paused;
  if (is_paused && may_start) return {{restart_lane, rank}};
  if (!is_paused && !tenure.data()->is_live) return {{stop_lane, rank}};
  if (has_lease_ && needs_release(key, now) && !(is_paused && tenure.data()->has_valid_guards())) {
    const bool goes_last =
        tenure.has_release_failed() && (has_deadline() || shard.move.is_served());
    return {{release_lane, goes_last ? release_retry : rank}};
  }
  if (!is_paused && tenure.is_stop_requested() && shard.move.is_served())
    return {{stop_lane, rank}};
  return std::nullopt;
}

void key_machine::start_queued_calls(queue_id queue, time_point now) {
  while (handler_lanes::entry* const first = lanes_.front(queue)) {
    auto& key = static_cast<key_state&>(*first);
    // Check again whether the key needs this call, since its state may have changed in the queue.
    // If it doesn't, remove it even while the lane is full, so that such keys don't pile up.
    note_use(key, now);
    const bool is_due = due_queue(key, now) == queue;
    if (is_due && !lanes_.has_room(queue, has_deadline(), now)) return;
    lanes_.pop(queue);
    if (is_due) {
      if (queue.lane == acquire_lane) begin_tenure(key, now);
      lanes_.enter(key, queue.lane, now);
      set_stage(key, first_stage_in(queue.lane, key.tenure->stage()), now);
    }
    advance_key(key, now);
  }
}

void key_machine::begin_tenure(key_state& key, time_point now) {
  shard_state& shard = shard_at(key.shard);
  if (++shard.tenures_begun == settings_.tenures_per_term) exhausted_.insert(key.shard);
  const std::uint64_t fencing_token = shard.term << tenure_bits | shard.tenures_begun;
  key.tenure.emplace(std::make_shared<tenure_data>(*key.name, fencing_token, validity_), now);
  ++shard.tenures_held;
  occupied_.insert(key.shard);
  ++counters_.active;
}

void key_machine::set_stage(key_state& key, key_stage next, time_point now) {
  key.tenure->enter(next, now);
  if (next == key_stage::active || next == key_stage::paused) lanes_.leave(key);
  if (const auto kind = key.tenure->handler()) {
    ++running_calls_;
    out_.calls.emplace_back(*kind, key.tenure->data());
  }
}

void key_machine::note_start_failure(key_state& key, const result<>& error, time_point now) {
  key.start_backoff.note_failure(now, min_start_pause, max_start_pause);
  // Waiting requests get the handler's error, unless we had signaled the handler to stop. In that
  // case we have probably caused the error ourselves, so the requests wait for the next attempt.
  key.start_error = key.tenure->is_stop_requested() ? std::nullopt : std::optional(error);
  // Two kinds of failure are not reported to operators: one that we have probably caused, and one
  // that may come from a client's bad key, because `acquire` has worked before and only a client's
  // request needs this key.
  if (!key.start_error || (counters_.acquired > 0 && !key.is_kept_active)) return;
  const char* const prefix =
      counters_.acquired > 0
          ? "start handler failed for key "
          : "this member has not yet acquired any keys: acquire handler failed for key ";
  recent_error_ = {prefix + base::quoted(*key.name) + ": " + error.message(),
                   now + error_shown_for};
}

void key_machine::release_failed(key_state& key, const result<>& error, duration took,
                                 time_point now) {
  key_tenure& tenure = *key.tenure;
  // Don't count the failure if our lease has ended, since that may have caused it.
  if (!tenure.data()->is_live) return;
  const shard_state& shard = shard_at(key.shard);
  const bool have_others_succeeded = lanes_.pace().succeeded_at() > now - took;
  if (shard.move.phase() == shard_phase::closing &&
      (has_deadline() || tenure.may_be_transient(took, have_others_succeeded)))
    return tenure.retry_release_soon(now);
  tenure.retry_release_later(took, now);
  if (shard.move.phase() == shard_phase::closing) defer_move(key, now);
  if (shard.move.phase() == shard_phase::open)
    recent_error_ = {
        "release handler failed for " + base::quoted(*key.name) + ": " + error.message(),
        tenure.release_retry_at() + error_shown_for};
}

void key_machine::release_succeeded(key_state& key, time_point now) {
  const shard_id id = key.shard;
  shard_state& shard = shard_at(id);
  const duration took = now - key.entered_lane_at();
  lanes_.pace().note_success(took, now);
  if (!key.tenure->is_lost()) ++counters_.released;
  shard.move.note_release(took, now);
  // If this key was holding up its shard's move, resume the move immediately, before a request can
  // acquire the key again.
  const bool resumes =
      shard.move.phase() == shard_phase::deferred &&
      (shard.move.unreleased_key() == key.name || took >= settings_.release_timeout);
  end_tenure(key);
  advance_key(key, now);
  if (resumes) begin_move(id, now);
}

bool key_machine::has_calls() const {
  return running_calls_ > stuck_keys_.size() || lanes_.has_queued_keys();
}

// --- Requests ---

// A request proceeds if its key is open here, and is forwarded if another member holds the shard.
// Otherwise it waits, as during a move, unless we know that waiting is futile.
void key_machine::respond_to_requests(key_state& key, time_point now) {
  if (key.requests.empty()) return;
  const shard_state& shard = shard_at(key.shard);
  if (key.open_tenure && !shard.move.is_gate_closed()) return admit_all(key);

  const route path = leases_.route_of(key.shard, has_lease_);
  while (path.to && !key.requests.empty()) {
    const request_id oldest = *key.requests.begin();
    if (path.needs_fresh_list && requests_.at(oldest).arrived_at > leases_.listed_at()) break;
    respond(oldest, enter_result{.holder = path.to});
  }
  if (path.needs_fresh_list && !key.requests.empty()) leases_.refresh();
  if (leases_.has_left()) {
    respond_to_all(key, failure(errc::stopped, has_left_text));
  } else if (shard.move.is_served() && is_stuck(key)) {
    respond_to_all(key, failure(errc::timed_out, describe_stuck(key, now)));
  } else if (shard.move.is_served() && key.start_error && now < key.start_backoff.until) {
    respond_to_all(key, failure(*key.start_error));
  }
}

void key_machine::respond(request_id id, result<enter_result> given) {
  const waiting_request request = requests_.extract(id).mapped();
  request.key->requests.erase(id);
  request_deadlines_.erase({request.deadline, id});
  out_.responses.emplace_back(id, std::move(given));
}

void key_machine::respond_to_all(key_state& key, const result<enter_result>& given) {
  while (!key.requests.empty())
    respond(*key.requests.begin(), given);
}

void key_machine::admit_all(key_state& key) {
  if (key.requests.empty()) return;
  {
    const base::unique_lock lock(shard_at(key.shard).mutex);
    key.was_used = true;
  }
  const bool is_late = shard_at(key.shard).move.phase() == shard_phase::draining;
  key.tenure->data()->are_guards_valid = true;
  key.tenure->data()->add_guards(key.requests.size(), is_late);
  respond_to_all(key, enter_result{.tenure = key.tenure->data(), .is_late = is_late});
}

result<> key_machine::reason_of_timeout(const key_state& key, time_point now) const {
  const std::string error = leases_.error_message(now);
  const std::string cause = error.empty() ? "" : "; " + error;
  if (!has_lease_) return failure(errc::unreachable, "this member has no lease" + cause);
  if (shard_at(key.shard).move.is_served())
    return failure(errc::timed_out, "timed out waiting for the key to be acquired or released");
  if (leases_.sessions().location_of(key.shard).target == nullptr)
    return failure(errc::timed_out, "no member is currently available to hold keys" + cause);
  return failure(
      errc::timed_out,
      "timed out waiting for the key: either a handoff is in progress, or the member that "
      "holds the key is unresponsive");
}

// --- For the operator ---

std::vector<std::string> key_machine::unreleased_keys() const {
  std::vector<std::string> keys;
  for (const shard_id id : moving_shards_) {
    if (const std::string* key = shard_at(id).move.unreleased_key()) keys.push_back(*key);
  }
  return keys;
}

std::vector<held_key> key_machine::list_keys(std::size_t limit, time_point now) const {
  std::vector<const key_state*> keys;
  for (const shard_state& shard : shard_states_) {
    for (const auto& [name, key] : shard.keys) {
      if (key.tenure) keys.push_back(&key);
    }
  }
  const auto is_active = [this](const key_state& key) {
    return key.open_tenure && shard_at(key.shard).move.is_served();
  };
  const auto is_unreleased = [this](const key_state& key) {
    return shard_at(key.shard).move.unreleased_key() == key.name ||
           (key.tenure->is_deactivated() && key.tenure->has_release_failed());
  };
  const auto shown = keys.begin() + static_cast<std::ptrdiff_t>(std::min(limit, keys.size()));
  std::ranges::partial_sort(keys, shown, {}, [&](const key_state* key) {
    return std::tuple(!is_stuck(*key), !is_unreleased(*key), is_active(*key), key->tenure->since());
  });
  keys.erase(shown, keys.end());

  // Users see the stage `quiescing` as "draining".
  constexpr std::array stage_names{"acquiring", "starting",  "active", "draining",
                                   "stopping",  "releasing", "paused"};
  std::vector<held_key> listed;
  for (const key_state* key : keys) {
    const key_tenure& tenure = *key->tenure;
    const char* shown_as = stage_names.at(static_cast<std::size_t>(tenure.stage()));
    if (tenure.stage() == key_stage::active && !is_active(*key)) shown_as = "draining";
    if (tenure.stage() == key_stage::active && is_unreleased(*key)) shown_as = "unreleased";
    listed.push_back({.key = *key->name,
                      .stage = shown_as,
                      .age = std::chrono::duration_cast<milliseconds>(now - tenure.since()),
                      .guards = tenure.data()->guards,
                      .is_stuck = is_stuck(*key)});
  }
  return listed;
}

}  // namespace lifering::ownership_detail
