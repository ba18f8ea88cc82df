#include "ownership/keeper.hpp"

#include <algorithm>
#include <bit>
#include <tuple>

#include "base/check.hpp"
#include "base/text.hpp"

namespace lifering::ownership_detail {
namespace {

using namespace std::chrono_literals;

constexpr duration start_pause_min = 50ms;
constexpr duration start_pause_max = 2s;
constexpr duration trouble_shown_for = 5s;

/// A key whose `release` has failed is served for this long before the next attempt.
constexpr duration served_pause_min = 1s;
constexpr duration served_pause_max = 20s;
/// In a leave it is not served, and must not miss the return of its database.
constexpr duration unserved_pause_min = 20ms;
constexpr duration unserved_pause_max = 500ms;

/// One failure of `release` must not send the released keys of a whole shard back into service. So
/// the call is made up to this often, as long as it fails quickly or other calls succeed.
constexpr unsigned release_attempts_max = 3;
constexpr duration quick_failure_max = 300ms;

/// For about how long a draining shard keeps new requests out at first; see keeper::turn_gate().
constexpr duration first_gate_period = 80ms;

/// Each hung call may have a thread. So urgent calls make way no faster than one in this time.
constexpr duration time_per_hung_call = 1ms;
constexpr duration first_hung_after = 1s;
/// Clients choose the keys, so further hung calls of `acquire` keep their places.
constexpr std::size_t hung_acquires_max = 1024;

std::string name_of(handler_kind kind) {
  return std::array{"acquire", "release", "start", "stop"}.at(static_cast<std::size_t>(kind));
}

/// Guards end without telling us, so we look for that, less often the longer it takes.
time_point next_check(time_point waiting_since, time_point now) {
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

keeper::keeper(const settings& given, leases& shards, base::rng random)
    : settings_(given),
      leases_(shards),
      random_(random),
      shards_(std::size_t{1} << given.shard_bits),
      worn_out_(given.shard_bits) {}

void keeper::backoff::fail(time_point now, duration least, duration most) {
  ++failures;
  pause = std::min(std::max(2 * pause, least), most);
  until = now + pause;
}

// --- Inputs ---

void keeper::enter(request_id id, std::string_view key, time_point now, time_point deadline) {
  follow_lease(now);
  key_state& state = find_or_add(key);
  state.requests.insert(id);
  requests_.emplace(id, waiting_request{&state, now, deadline});
  request_deadlines_.emplace(deadline, id);
  step(state, now);
}

void keeper::refuse(request_id id, const result<>& reason, time_point now) {
  const auto found = requests_.find(id);
  if (found == requests_.end()) return;
  key_state& key = *found->second.key;
  answer(id, {reason, {}});
  step(key, now);
}

void keeper::keep_active(std::string_view key, time_point now) {
  key_state& state = find_or_add(key);
  state.is_kept = true;
  step(state, now);
}

void keeper::deactivate(std::string_view key, time_point now) {
  key_state& state = find_or_add(key);
  state.is_kept = false;
  if (state.tenure && !std::exchange(state.tenure->is_deactivated, true))
    state.tenure->release_backoff = {};
  step(state, now);
}

void keeper::finished(const holding& held, const result<>& outcome, time_point now) {
  follow_lease(now);
  key_state& key = find_or_add(held.key);
  LIFERING_CHECK(key.tenure && key.tenure->held.get() == &held && handler_in(key.tenure->stage));
  tenure_state& tenure = *key.tenure;
  --running_calls_;
  stuck_.erase(held.key);
  if (!outcome) {
    ++counters_.failed;
    out_.notices.push_back(
        {notice::kind::handler_failed, "The handler " + name_of(*handler_in(tenure.stage)) +
                                           " has failed for " + base::quoted(held.key) + ": " +
                                           outcome.message});
  }

  switch (tenure.stage) {
    case stage::acquiring:
      if (!outcome) {
        note_start_failure(key, outcome, now);
        end_turn(tenure, stage::paused, now);
        end_tenure(key);
        break;
      }
      if (tenure.standing != standing::lost && ++counters_.acquired == 1) trouble_ = {};
      if (held.is_live) {
        call(key, stage::starting, now);
      } else {
        end_turn(tenure, stage::paused, now);
      }
      break;
    case stage::starting:
      if (!outcome) {
        note_start_failure(key, outcome, now);
        call(key, stage::stopping, now);
        break;
      }
      end_turn(tenure, stage::active, now);
      tenure.used_at = now;
      key.start_backoff = {};
      // The requests that have waited for it get in, even if the key has to go again by now.
      if (held.is_live && shards_[key.shard].phase != shard_phase::closing) admit_all(key);
      break;
    case stage::releasing:
      if (outcome) return release_succeeded(key, now);
      release_failed(key, outcome, now);
      break;
    default:
      if (tenure.lane == release_lane && held.is_live && has_to_go(key, now)) {
        call(key, stage::releasing, now);
      } else {
        end_turn(tenure, stage::paused, now);
      }
  }
  step(key, now);
}

time_point keeper::advance(time_point now) {
  follow_lease(now);
  if (std::exchange(followed_revision_, leases_.revision()) != leases_.revision())
    follow_shards(now);
  if (now >= gives_up_at()) give_up(now);
  while (first_time_in(timers_) <= now)
    step(*timers_.begin()->second, now);
  for (const lane_id id : all_lanes) {
    for (lane& its = lanes_[id]; now >= hangs_at(id); ++its.hung)
      its.places.extract(its.places.begin()).mapped()->tenure->place.reset();
  }
  const shard_set going = leases_.to_give(now) | worn_out_;
  begin_moves(going, now);

  time_point next = base::never;
  // The iterator moves on first, because advance_move() may erase the shard from the set.
  for (auto each = moving_.begin(); each != moving_.end();)
    next = earliest_after(now, {next, advance_move(*each++, going, now)});
  for (const lane_id id : all_lanes) {
    fill_places(id, now);
    next = earliest_after(now, {next, hangs_at(id)});
  }
  // This comes last, so that even a request that doesn't wait starts `acquire`.
  while (first_time_in(request_deadlines_) <= now) {
    const request_id id = request_deadlines_.begin()->second;
    refuse(id, reason_of_timeout(*requests_.at(id).key, now), now);
  }

  return earliest_after(now,
                        {next, has_lease_ ? term_end() : base::never, first_time_in(timers_),
                         first_time_in(request_deadlines_), leases_.gives_all_at(), gives_up_at()});
}

// --- The lease and the shards ---

/// Calls `change` with each key of the shard that has a tenure, and steps all keys.
template <class Change>
void keeper::visit_keys(shard& home, time_point now, Change change) {
  for (auto each = home.keys.begin(); each != home.keys.end();) {
    key_state& key = (each++)->second;  // step() may erase it.
    if (key.tenure) static_cast<void>(change(key));
    step(key, now);
  }
}

// We stop a little before the lease does, so that `stop` has time to run.
time_point keeper::term_end() const {
  return leases_.lease_end() - settings_.lease / 16;
}

void keeper::follow_lease(time_point now) {
  if (has_lease_ && term_->extend(term_end(), now)) return;
  if (std::exchange(has_lease_, false)) {
    followed_revision_.reset();  // The routes depend on whether we have a lease.
    if (counters_.active > 0 && !leases_.held().empty()) {
      out_.notices.push_back(
          {notice::kind::lease_ran_out,
           "Our lease has run out, so " + std::to_string(counters_.active) + " keys are paused."});
    }
    for (shard& home : shards_) {
      visit_keys(home, now, [this](key_state& key) {
        key.tenure->held->is_live = false;
        tell_to_stop(*key.tenure);
      });
    }
  }
  if (now >= term_end()) return;
  term_->restart(term_end());
  has_lease_ = true;
  followed_revision_.reset();
  for (shard& home : shards_) {
    if (home.phase == shard_phase::closing) home.since = now;  // No release could run meanwhile.
    visit_keys(home, now);
  }
}

void keeper::follow_shards(time_point now) {
  for (shard_id id = 0; id < shards_.size(); ++id) {
    shard& home = shards_[id];
    const route way = leases_.route_of(id, has_lease_);
    if (const auto holder = way.needs_fresh_list ? nullptr : way.to; holder != home.holder) {
      const base::unique_lock lock(home.mutex);
      home.holder = holder;
    }
    const std::uint64_t epoch = leases_.epoch(id);
    if (std::exchange(home.epoch, epoch) == epoch) continue;
    home.tenures = 0;
    worn_out_.erase(id);
    set_phase(id, epoch != 0 ? shard_phase::open : shard_phase::away, now);
    visit_keys(home, now, [&](key_state& key) { mark_lost(key, now); });
  }
  for (auto each = requests_.begin(); each != requests_.end();) {
    const request_id id = each->first;
    step(*each->second.key, now);
    each = requests_.upper_bound(id);
  }
}

void keeper::set_phase(shard_id id, shard_phase phase, time_point now) {
  shard& home = shards_[id];
  home.since = now;
  home.blocker = nullptr;
  if (phase == shard_phase::away || phase == shard_phase::open) {
    moving_.erase(id);
    home.slowest_release = {};
  } else {
    moving_.insert(id);
  }
  const base::unique_lock lock(home.mutex);
  home.phase = phase;
  home.is_shut = phase == shard_phase::away || phase == shard_phase::closing;
}

// --- Moves ---

// A member whose keys may have a second holder in another store leaves too, within one lease.
time_point keeper::gives_up_at() const {
  const auto conflict_since = leases_.conflict_since();
  return std::min(leases_.leave_deadline(),
                  conflict_since ? *conflict_since + settings_.lease : base::never);
}

void keeper::give_up(time_point now) {
  const std::uint64_t lost_before = counters_.lost;
  leases_.held().for_each([&](shard_id id) {
    shard& home = shards_[id];
    if (home.phase == shard_phase::closing && home.holdings == 0) return;
    set_phase(id, shard_phase::closing, now);
    visit_keys(home, now, [&](key_state& key) { mark_lost(key, now); });
  });
  if (counters_.lost == lost_before) return;
  out_.notices.push_back({notice::kind::release_gave_up,
                          std::to_string(counters_.lost - lost_before) +
                              " keys were not released before the deadline, so they are lost."});
}

// Only as many shards move at a time as keep the calls of `release` busy. The others stay open.
void keeper::begin_moves(const shard_set& going, time_point now) {
  std::size_t draining = 0;  // Keys.
  const auto count = [&](const shard& home) {
    // A shard whose guards take long must not keep the others waiting.
    if (home.phase == shard_phase::draining && home.gate_turns <= 1) draining += home.holdings;
  };
  const lane& releases = lanes_[release_lane];
  // Outside a leave, a database that hangs must not take one key after the other out of service.
  const std::size_t hung = has_deadline() ? 0 : releases.hung;
  const std::size_t places = free_places(release_lane, now);
  const std::size_t keys_max =
      std::max(pace_.limit(now).keys, has_deadline() ? settings_.calls_max : 0);
  const auto is_full = [&] {
    const std::size_t waiting =
        releases.queues[awaited].size() + releases.queues[ordinary].size() + hung;
    return !leases_.conflict_since() &&
           (waiting >= places || releases.places.size() + waiting + draining >= keys_max);
  };
  for (const shard_id id : moving_)
    count(shards_[id]);
  if (is_full()) return;

  going.for_each([&](shard_id id) {
    const shard& home = shards_[id];
    const bool may_begin = has_deadline() ? home.is_served() : home.phase == shard_phase::open;
    if (!may_begin || (home.holdings > 0 && (is_full() || !has_lease_))) return;
    begin_move(id, now);
    count(home);
  });
}

void keeper::begin_move(shard_id id, time_point now) {
  set_phase(id, shard_phase::draining, now);
  shards_[id].gate_turns_at = now;
  shards_[id].gate_turns = 0;
  drain(id, now);
}

/// Does what is due for a shard of `moving_`, and returns when it needs another look.
time_point keeper::advance_move(shard_id id, const shard_set& going, time_point now) {
  shard& home = shards_[id];
  if (home.phase == shard_phase::deferred) {
    if (!going.contains(id)) set_phase(id, shard_phase::open, now);
    return base::never;
  }
  if (home.phase == shard_phase::draining) {
    const time_point next = drain(id, now);
    if (home.phase == shard_phase::draining) return next;
  }
  if (home.holdings == 0) {
    if (now < home.kept_until) return home.kept_until;
    set_phase(id, shard_phase::away, now);
    home.epoch = 0;
    worn_out_.erase(id);
    leases_.released(id);
    return base::never;
  }
  if (leases_.is_leaving()) moving_.erase(id);  // Until its last key has gone.
  if (has_deadline() || !has_lease_) return base::never;

  // The limit grows by the slowest release, so a shard moves in the end however slow its keys are.
  const time_point deadline = home.since + settings_.release_timeout + home.slowest_release;
  if (now < deadline) return deadline;
  const auto oldest_call = std::ranges::min_element(home.keys, {}, [](const auto& each) {
    const auto& tenure = each.second.tenure;
    if (!tenure || tenure->standing == standing::lost) return std::tuple(2, time_point{});
    return std::tuple(handler_in(tenure->stage) ? 0 : 1, tenure->since);
  });
  defer_move(oldest_call->second, now);
  return base::never;
}

// A guard gets at most half of the time that a leave has left, so that its key is still stored.
duration keeper::patience_with_guards(time_point since) const {
  if (leases_.conflict_since()) return {};
  return std::min(settings_.release_timeout, (gives_up_at() - since) / 2);
}

/// Closes the shard if no request works on its keys any more, or if those have had their time.
/// Otherwise returns when to look again.
time_point keeper::drain(shard_id id, time_point now) {
  shard& home = shards_[id];
  const auto is_busy = [this](const auto& each) {
    const auto& tenure = each.second.tenure;
    if (!tenure || tenure->standing == standing::lost) return false;
    if (tenure->stage <= stage::starting) return !is_stuck(each.second);
    return tenure->held->has_valid_guards();
  };
  const auto has_late_guards = [](const auto& each) {
    return each.second.tenure && each.second.tenure->held->late_guards > 0;
  };
  base::unique_lock lock(home.mutex);
  // The gate lets guards in for half the time, and those too get the whole of it.
  const duration patience = patience_with_guards(home.since);
  time_point deadline = home.since + patience;
  if (now >= deadline && std::ranges::any_of(home.keys, has_late_guards)) deadline += patience / 2;
  const bool is_drained = now >= deadline || std::ranges::none_of(home.keys, is_busy);
  if (is_drained) home.is_shut = true;
  lock.unlock();
  if (!is_drained) {
    if (now >= home.gate_turns_at) turn_gate(home, now);
    return std::min({next_check(home.since, now), home.gate_turns_at, deadline});
  }

  set_phase(id, shard_phase::closing, now);
  visit_keys(home, now, [&](key_state& key) {
    key.tenure->release_backoff = {};
    if (key.tenure->stage != stage::acquiring) return end_guards(key);
    mark_lost(key, now);  // It has no state yet that would be worth waiting for.
  });
  return base::never;
}

// A guard may be waiting for a request to another key that is draining too, whose guards may be
// waiting for a request to this one. We can't tell such requests from new ones. So a shard that
// doesn't drain is shut and opened in turn, for random and growing times, until it happens to be
// shut while the other is open. It stays shut in the second half of its time, for requests that are
// long.
void keeper::turn_gate(shard& home, time_point now) {
  const time_point half_time = home.since + patience_with_guards(home.since) / 2;
  const duration period = first_gate_period * (1U << std::min(home.gate_turns / 2, 4U));
  const auto spread = random_.below(static_cast<std::uint64_t>(period.count()));
  home.gate_turns_at =
      now >= half_time
          ? base::never
          : std::min(half_time, now + period / 2 + duration(static_cast<std::int64_t>(spread)));
  ++home.gate_turns;
  base::unique_lock lock(home.mutex);
  home.is_shut = !home.is_shut || now >= half_time;
  lock.unlock();
  visit_keys(home, now);
}

void keeper::defer_move(key_state& blocker, time_point now) {
  out_.notices.push_back(
      {notice::kind::move_is_deferred,
       base::quoted(*blocker.name) + " can't be released, so its move is deferred."});
  shard& home = shards_[blocker.shard];
  set_phase(blocker.shard, shard_phase::deferred, now);
  home.blocker = &blocker;
  visit_keys(home, now);
}

// --- One key ---

keeper::key_state& keeper::find_or_add(std::string_view key) {
  const shard_id id = shard_of(key, settings_.shard_bits);
  shard& home = shards_[id];
  if (const auto found = home.keys.find(key); found != home.keys.end()) return found->second;
  const base::unique_lock lock(home.mutex);
  auto& [name, state] = *home.keys.try_emplace(std::string(key)).first;
  state.name = &name;
  state.shard = id;
  if (home.recent.size() < 4 * home.keys.size())
    home.recent.assign(std::bit_ceil(4 * home.keys.size()), nullptr);
  return state;
}

/// Does all that is due for the key, sets its timer, and erases it if nothing is left to remember.
void keeper::step(key_state& key, time_point now) {
  shard& home = shards_[key.shard];
  if (key.tenure) step_tenure(key, now);
  answer_requests(key, now);
  if (const auto due = due_queue(key, now)) {
    const auto [id, rank] = *due;
    if (!std::exchange(key.is_queued[id][rank], true)) lanes_[id].queues[rank].push_back(&key);
  }

  const time_point next = next_step_of(key, now);
  if (key.timer && (*key.timer)->first == next) return;
  if (key.timer) timers_.erase(*std::exchange(key.timer, std::nullopt));
  if (next != base::never) {
    key.timer = timers_.emplace(next, &key);
  } else if (!key.tenure && !key.is_kept && key.requests.empty() &&
             key.is_queued == decltype(key.is_queued){}) {
    const base::unique_lock lock(home.mutex);
    home.recent[token_of(*key.name) & (home.recent.size() - 1)] = nullptr;
    home.keys.erase(home.keys.find(*key.name));
    if (home.keys.empty()) home.recent = std::vector<key_state*>();
  }
}

void keeper::step_tenure(key_state& key, time_point now) {
  tenure_state& tenure = *key.tenure;
  const shard& home = shards_[key.shard];
  if (tenure.stage == stage::paused && tenure.standing == standing::lost) {
    out_.dropped.push_back(tenure.held);
    return end_tenure(key);
  }
  if (now >= handler_deadline(tenure)) mark_stuck(key, now);
  note_use(key, now);

  const bool is_active = tenure.stage == stage::active && tenure.held->is_live;
  const bool is_draining = home.phase == shard_phase::draining;
  const bool is_deactivating = tenure.is_deactivated && tenure.release_backoff.failures == 0;
  if (is_active && (is_deactivating || (is_draining && home.is_shut))) tell_to_stop(tenure);
  set_open(key, is_active && !is_deactivating &&
                    (is_draining || (home.is_served() && tenure.standing == standing::good)));

  if (tenure.stage != stage::draining) return;
  if (tenure.held->has_valid_guards() && tenure.held->is_live &&
      now < tenure.since + patience_with_guards(tenure.since))
    return tell_to_stop(tenure);
  end_guards(key);
  call(key, stage::stopping, now);
}

void keeper::note_use(key_state& key, time_point now) {
  if (settings_.idle_timeout == duration{} || !key.tenure) return;
  const base::unique_lock lock(shards_[key.shard].mutex);
  // A guard that lives now may end just after this check, so it counts for the next one too.
  const bool is_in_use = key.tenure->held->guards != 0 || !key.requests.empty();
  if (std::exchange(key.was_used, is_in_use) || is_in_use) key.tenure->used_at = now;
}

bool keeper::has_to_go(const key_state& key, time_point now) const {
  const tenure_state& tenure = *key.tenure;
  const shard& home = shards_[key.shard];
  const bool is_idle = settings_.idle_timeout != duration{} && !key.is_kept &&
                       now >= tenure.used_at + settings_.idle_timeout;
  return now >= tenure.release_backoff.until &&
         (home.phase == shard_phase::closing || home.blocker == &key || tenure.is_deactivated ||
          is_idle);
}

void keeper::set_open(key_state& key, bool is_open) {
  if (is_open == (key.open != nullptr)) return;
  if (is_open) key.tenure->held->are_guards_valid = true;
  const base::unique_lock lock(shards_[key.shard].mutex);
  key.open = is_open ? key.tenure->held : nullptr;
}

void keeper::tell_to_stop(tenure_state& tenure) {
  if (tenure.standing != standing::good) return;
  tenure.standing = standing::told_to_stop;
  out_.stops.push_back(tenure.held->stop());
}

/// The key has waited long enough for its guards, or they have all ended.
void keeper::end_guards(key_state& key) {
  holding& held = *key.tenure->held;
  if (!held.are_guards_valid.exchange(false) || held.guards == 0) return;
  tell_to_stop(*key.tenure);
  if (!held.is_live || leases_.conflict_since()) return;
  out_.notices.push_back({notice::kind::guards_overdue,
                          "A guard of " + base::quoted(*key.name) +
                              " has outlasted release_timeout, and is now invalid. Let long "
                              "requests watch tenure::stop_token()."});
}

void keeper::mark_stuck(key_state& key, time_point now) {
  if (!stuck_.insert(*key.name).second) return;
  tell_to_stop(*key.tenure);
  out_.notices.push_back({notice::kind::handler_is_stuck, describe_stuck(key, now) + '.'});
}

std::string keeper::describe_stuck(const key_state& key, time_point now) const {
  const auto age = std::chrono::duration_cast<milliseconds>(now - key.tenure->since);
  return "The key " + base::quoted(*key.name) + " is stuck: its handler " +
         name_of(*handler_in(key.tenure->stage)) + " has been running for " +
         std::to_string(age.count()) + " ms";
}

void keeper::mark_lost(key_state& key, time_point now) {
  tenure_state& tenure = *key.tenure;
  if (tenure.standing == standing::lost) return;
  tell_to_stop(tenure);
  tenure.standing = standing::lost;
  tenure.held->is_live = false;
  drop_holding(key.shard);
  // Its job gets as much time to stop as it would have had at the end of the lease.
  if (tenure.stage != stage::paused) shards_[key.shard].kept_until = now + settings_.lease / 8;
  if (tenure.stage == stage::acquiring) return;
  ++counters_.lost;
  if (leases_.is_leaving()) ++counters_.lost_in_leave;
}

void keeper::end_tenure(key_state& key) {
  key.tenure->held->is_live = false;
  tell_to_stop(*key.tenure);
  if (key.tenure->standing != standing::lost) drop_holding(key.shard);
  key.tenure.reset();
  --counters_.active;
}

void keeper::drop_holding(shard_id id) {
  if (--shards_[id].holdings == 0 && shards_[id].phase == shard_phase::closing) moving_.insert(id);
}

time_point keeper::next_step_of(const key_state& key, time_point now) const {
  const backoff& retry = key.start_backoff;
  if (!key.tenure) {
    // A key whose start has failed is remembered for a while, so that its next pause is longer.
    const time_point forget_at =
        retry.failures > 0 ? retry.until + 2 * start_pause_max : base::never;
    return earliest_after(now, {retry.until, forget_at});
  }
  const tenure_state& tenure = *key.tenure;
  const bool may_become_idle = settings_.idle_timeout != duration{} && key.open && !key.is_kept;
  return earliest_after(
      now, {retry.until, handler_deadline(tenure), tenure.release_backoff.until,
            tenure.stage == stage::draining ? next_check(tenure.since, now) : base::never,
            may_become_idle ? now + settings_.idle_timeout / 6 : base::never});
}

// --- Its handlers ---

std::optional<handler_kind> keeper::handler_in(stage current) {
  using enum handler_kind;
  constexpr std::array<std::optional<handler_kind>, 7> by_stage{
      acquire, start, std::nullopt, std::nullopt, stop, release, std::nullopt};
  return by_stage.at(static_cast<std::size_t>(current));
}

time_point keeper::handler_deadline(const tenure_state& tenure) const {
  if (tenure.stage == stage::releasing) return tenure.since + settings_.release_timeout;
  return handler_in(tenure.stage) ? tenure.since + settings_.handler_timeout : base::never;
}

/// Enters a stage in which a handler runs.
void keeper::call(key_state& key, stage next, time_point now) {
  tenure_state& tenure = *key.tenure;
  const handler_kind kind = *handler_in(next);
  if (kind == handler_kind::start && tenure.standing == standing::told_to_stop) {
    tenure.held->renew_stop();
    tenure.standing = standing::good;
  }
  if (kind == handler_kind::stop)
    tenure.standing = std::max(tenure.standing, standing::told_to_stop);
  tenure.stage = next;
  tenure.since = now;
  ++running_calls_;
  out_.calls.emplace_back(kind, tenure.held);
}

/// `acquire` or `start` has failed.
void keeper::note_start_failure(key_state& key, const result<>& error, time_point now) {
  key.start_backoff.fail(now, start_pause_min, start_pause_max);
  // If we have told the handler to stop, its error is not the key's, and the requests wait on.
  key.start_error = key.tenure->standing == standing::good ? error : result<>{};
  // Once `acquire` has succeeded, a failure may be the key's own, and clients choose most keys.
  if (key.start_error || (counters_.acquired > 0 && !key.is_kept)) return;
  const char* const what = counters_.acquired > 0
                               ? "the job doesn't start for "
                               : "acquire has never succeeded here, and fails for ";
  trouble_ = {what + base::quoted(*key.name) + ": " + error.message, now + trouble_shown_for};
}

void keeper::release_failed(key_state& key, const result<>& error, time_point now) {
  tenure_state& tenure = *key.tenure;
  backoff& retry = tenure.release_backoff;
  const duration took = now - tenure.since;
  end_turn(tenure, stage::paused, now);
  if (!tenure.held->is_live) return;  // The end of the lease may have been the cause.
  const shard& home = shards_[key.shard];
  const bool may_be_chance = retry.failures + 1 < release_attempts_max &&
                             (took < quick_failure_max || pace_.succeeded_at() > now - took);
  if (home.phase == shard_phase::closing && (has_deadline() || may_be_chance))
    return retry.fail(now, unserved_pause_min, unserved_pause_max);
  retry.fail(now, std::max(took, served_pause_min), served_pause_max);
  if (home.phase == shard_phase::closing) defer_move(key, now);
  if (home.phase == shard_phase::open)
    trouble_ = {"release fails for " + base::quoted(*key.name) + ": " + error.message,
                retry.until + trouble_shown_for};
}

void keeper::release_succeeded(key_state& key, time_point now) {
  const shard_id id = key.shard;
  shard& home = shards_[id];
  const duration took = now - key.tenure->turn_began_at;
  pace_.note(took, now);
  if (key.tenure->standing != standing::lost) ++counters_.released;
  if (home.phase == shard_phase::closing) home.since = now;
  if (home.phase != shard_phase::open) home.slowest_release = std::max(home.slowest_release, took);
  // The move goes on before a request can load this key again.
  const bool resumes = home.phase == shard_phase::deferred &&
                       (home.blocker == &key || took >= settings_.release_timeout);
  end_turn(*key.tenure, stage::paused, now);
  end_tenure(key);
  step(key, now);
  if (resumes) begin_move(id, now);
}

// --- The lanes ---

/// The queue in which the key should wait now, if any.
auto keeper::due_queue(const key_state& key, time_point now) const
    -> std::optional<std::pair<lane_id, priority>> {
  const shard& home = shards_[key.shard];
  const priority rank = key.requests.empty() ? ordinary : awaited;
  const bool may_start = has_lease_ && !home.is_shut && now >= key.start_backoff.until;
  if (!key.tenure) {
    const bool is_wanted = key.is_kept || !key.requests.empty();
    if (is_wanted && may_start && !worn_out_.contains(key.shard)) return {{acquire_lane, rank}};
    return std::nullopt;
  }
  const tenure_state& tenure = *key.tenure;
  if (tenure.stage != stage::active && tenure.stage != stage::paused) return std::nullopt;
  const bool is_paused = tenure.stage == stage::paused;
  if (is_paused && may_start) return {{restart_lane, rank}};
  if (!is_paused && !tenure.held->is_live) return {{stop_lane, rank}};
  if (has_lease_ && has_to_go(key, now) && !(is_paused && tenure.held->has_valid_guards())) {
    const bool goes_last =
        tenure.release_backoff.failures > 0 && (has_deadline() || home.is_served());
    return {{release_lane, goes_last ? repeated : rank}};
  }
  if (!is_paused && tenure.standing != standing::good && home.is_served())
    return {{stop_lane, rank}};
  return std::nullopt;
}

std::size_t keeper::free_places(lane_id id, time_point now) {
  std::size_t limit = settings_.calls_max;
  if (id == release_lane && !has_deadline()) limit = std::min(limit, pace_.limit(now).calls);
  std::size_t taken = lanes_[id].places.size();
  if (id == acquire_lane) taken += std::max(lanes_[id].hung, hung_acquires_max) - hung_acquires_max;
  return limit - std::min(limit, taken);
}

/// When the oldest call of the lane counts as hung, and makes way for another.
time_point keeper::hangs_at(lane_id id) const {
  if (lanes_[id].places.empty()) return base::never;
  const time_point began_at = lanes_[id].places.begin()->first;
  const duration soon = static_cast<int>(settings_.calls_max) * time_per_hung_call;
  // Another member may be about to start the jobs that wait for `stop`.
  if (id != release_lane) return began_at + (id == stop_lane ? soon : settings_.handler_timeout);
  // A leave can't wait either. If other calls succeed, and all of them much sooner, then this one
  // is in no queue, but its database is silent. Only the first such call gets the benefit of the
  // doubt.
  const duration in_leave = lanes_[id].hung > 0 ? soon : std::max(soon, first_hung_after);
  const bool is_left_behind = has_deadline() && pace_.succeeded_at() + 4 * soon > began_at;
  return began_at +
         std::max(3 * pace_.slowest(), is_left_behind ? in_leave : settings_.release_timeout);
}

void keeper::fill_places(lane_id id, time_point now) {
  for (const priority rank : {awaited, ordinary, repeated}) {
    // Repeats may hang, and must leave places for the keys whose guards haven't ended yet.
    const std::size_t reserved = rank == repeated && has_deadline() ? settings_.calls_max / 4 : 0;
    for (auto& queue = lanes_[id].queues[rank]; !queue.empty();) {
      key_state& key = *queue.front();
      // Much may have happened while it was waiting. Keys whose requests have given up leave the
      // queue even if no call can start, so that they don't pile up.
      note_use(key, now);
      const bool is_due = due_queue(key, now) == std::pair(id, rank);
      if (is_due && free_places(id, now) <= reserved) break;
      queue.pop_front();
      key.is_queued[id][rank] = false;
      if (is_due) begin_turn(key, id, now);
      step(key, now);
    }
  }
}

void keeper::begin_turn(key_state& key, lane_id id, time_point now) {
  if (id == acquire_lane) {
    shard& home = shards_[key.shard];
    if (++home.tenures == settings_.tenures_per_epoch) worn_out_.insert(key.shard);
    const std::uint64_t token = home.epoch << tenure_bits | home.tenures;
    key.tenure = {.held = std::make_shared<holding>(*key.name, token, term_), .used_at = now};
    ++home.holdings;
    ++counters_.active;
  }
  tenure_state& tenure = *key.tenure;
  if (id == release_lane && lanes_[id].places.empty()) pace_.note_lull();
  tenure.lane = id;
  tenure.turn_began_at = now;
  tenure.place = lanes_[id].places.emplace(now, &key);

  if (id == acquire_lane) return call(key, stage::acquiring, now);
  if (tenure.stage == stage::paused) {
    tenure.held->is_live = true;
    return call(key, id == restart_lane ? stage::starting : stage::releasing, now);
  }
  if (id == stop_lane) return call(key, stage::stopping, now);
  tenure.stage = stage::draining;
  tenure.since = now;
}

void keeper::end_turn(tenure_state& tenure, stage next, time_point now) {
  if (tenure.place) {
    lanes_[tenure.lane].places.erase(*std::exchange(tenure.place, std::nullopt));
  } else {
    --lanes_[tenure.lane].hung;
  }
  tenure.stage = next;
  tenure.since = now;
}

bool keeper::has_calls() const {
  const auto has_queue = [](const lane& each) { return each.queues != decltype(each.queues){}; };
  return running_calls_ > stuck_.size() || std::ranges::any_of(lanes_, has_queue);
}

// --- Requests ---

void keeper::answer_requests(key_state& key, time_point now) {
  if (key.requests.empty()) return;
  const shard& home = shards_[key.shard];
  if (key.open && !home.is_shut) return admit_all(key);

  const route way = leases_.route_of(key.shard, has_lease_);
  while (way.to && !key.requests.empty()) {
    const request_id oldest = *key.requests.begin();
    if (way.needs_fresh_list && requests_.at(oldest).arrived_at > leases_.listed_at()) break;
    answer(oldest, {{}, {.holder = way.to}});
  }
  if (way.needs_fresh_list && !key.requests.empty()) leases_.refresh();
  if (leases_.has_left()) {
    answer_all(key, {{errc::stopped, has_left_text}, {}});
  } else if (home.is_served() && is_stuck(key)) {
    answer_all(key, {{errc::timed_out, describe_stuck(key, now)}, {}});
  } else if (home.is_served() && !key.start_error && now < key.start_backoff.until) {
    answer_all(key, {key.start_error, {}});
  }
}

void keeper::answer(request_id id, result<enter_result> given) {
  const waiting_request request = requests_.extract(id).mapped();
  request.key->requests.erase(id);
  request_deadlines_.erase({request.deadline, id});
  out_.answers.emplace_back(id, std::move(given));
}

void keeper::answer_all(key_state& key, const result<enter_result>& given) {
  while (!key.requests.empty())
    answer(*key.requests.begin(), given);
}

void keeper::admit_all(key_state& key) {
  if (key.requests.empty()) return;
  {
    const base::unique_lock lock(shards_[key.shard].mutex);
    key.was_used = true;
  }
  const bool is_late = shards_[key.shard].phase == shard_phase::draining;
  key.tenure->held->are_guards_valid = true;
  key.tenure->held->add_guards(key.requests.size(), is_late);
  answer_all(key, {{}, {.held = key.tenure->held, .is_late = is_late}});
}

result<> keeper::reason_of_timeout(const key_state& key, time_point now) const {
  const std::string trouble = leases_.trouble(now);
  const std::string because = trouble.empty() ? "" : "; " + trouble;
  if (!has_lease_) return {errc::unreachable, "this member has no lease" + because};
  if (shards_[key.shard].is_served())
    return {errc::timed_out, "the key is still being acquired or released"};
  if (leases_.sessions().place_of(key.shard).target == nullptr)
    return {errc::timed_out, "no member takes keys at the moment" + because};
  return {errc::timed_out, "the key is moving, or its holder doesn't answer"};
}

// --- For the operator ---

std::vector<std::string> keeper::unreleased_keys() const {
  std::vector<std::string> keys;
  for (const shard_id id : moving_) {
    if (const key_state* blocker = shards_[id].blocker) keys.push_back(*blocker->name);
  }
  return keys;
}

std::string keeper::trouble(time_point now) const {
  return now < trouble_.second ? trouble_.first : "";
}

std::vector<held_key> keeper::list_keys(std::size_t limit, time_point now) const {
  std::vector<const key_state*> keys;
  for (const shard& home : shards_) {
    for (const auto& [name, key] : home.keys) {
      if (key.tenure) keys.push_back(&key);
    }
  }
  const auto is_active = [this](const key_state& key) {
    return key.open && shards_[key.shard].is_served();
  };
  const auto is_unreleased = [this](const key_state& key) {
    return shards_[key.shard].blocker == &key ||
           (key.tenure->is_deactivated && key.tenure->release_backoff.failures > 0);
  };
  const auto shown = keys.begin() + static_cast<std::ptrdiff_t>(std::min(limit, keys.size()));
  std::ranges::partial_sort(keys, shown, {}, [&](const key_state* key) {
    return std::tuple(!is_stuck(*key), !is_unreleased(*key), is_active(*key), key->tenure->since);
  });
  keys.erase(shown, keys.end());

  constexpr std::array stage_names{"acquiring", "starting",  "active", "draining",
                                   "stopping",  "releasing", "paused"};
  std::vector<held_key> rows;
  for (const key_state* key : keys) {
    const tenure_state& tenure = *key->tenure;
    const char* shown_as = stage_names.at(static_cast<std::size_t>(tenure.stage));
    if (tenure.stage == stage::active && !is_active(*key)) shown_as = "draining";
    if (tenure.stage == stage::active && is_unreleased(*key)) shown_as = "unreleased";
    rows.push_back({.key = *key->name,
                    .stage = shown_as,
                    .age = std::chrono::duration_cast<milliseconds>(now - tenure.since),
                    .guards = tenure.held->guards,
                    .is_stuck = is_stuck(*key)});
  }
  return rows;
}

}  // namespace lifering::ownership_detail
