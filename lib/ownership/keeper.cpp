#include "ownership/keeper.hpp"

#include <algorithm>
#include <bit>
#include <tuple>

#include "base/check.hpp"
#include "base/text.hpp"

namespace lifering::ownership_detail {
namespace {

using namespace std::chrono_literals;

constexpr duration retry_pause_min = 50ms;
constexpr duration retry_pause_max = 2s;
constexpr duration failure_shown_for = 10s;

/// A move that nobody needs is put off when this many calls of `release` for one key have failed,
/// or when one has, and the shard's requests have been waiting for this long.
constexpr unsigned release_attempts_max = 3;
constexpr duration failing_move_max = 1s;
constexpr duration move_pause_min = 1s;
constexpr duration move_pause_max = 20s;

/// For about how long a draining shard keeps new requests out at first; see keeper::turn_gate().
constexpr duration first_gate_period = 80ms;

/// Beyond this many, stuck handlers count against the limit of calls, since each may have a thread.
constexpr std::size_t stuck_calls_max = 1024;

constexpr std::array<const char*, 5> handler_names{"acquire", "release", "lose", "pause", "resume"};
constexpr std::array<const char*, 5> stage_names{"acquiring", "releasing", "losing", "pausing",
                                                 "resuming"};

std::string name_of(handler_kind kind) {
  return handler_names.at(static_cast<std::size_t>(kind));
}

/// Guards end without telling us, so we look for that, less often the longer it takes.
time_point next_check(time_point waiting_since, time_point now) {
  return now + std::clamp<duration>((now - waiting_since) / 8, 1ms, 50ms);
}

}  // namespace

keeper::keeper(const settings& given, leases& shards, base::rng random)
    : settings_(given),
      leases_(shards),
      random_(random),
      shards_(std::size_t{1} << given.shard_bits),
      worn_out_(given.shard_bits) {}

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
  if (state.tenure) state.tenure->is_idle = false;
  if (state.tenure && !state.tenure->going_since) {
    state.tenure->going_since = now;
    if (state.tenure->is_acquired) out_.stops.push_back(state.tenure->held->stop());
  }
  step(state, now);
}

void keeper::finished(const holding& held, const result<>& outcome, time_point now) {
  follow_lease(now);
  key_state& key = find_or_add(held.key);
  LIFERING_CHECK(key.tenure && key.tenure->held.get() == &held && key.tenure->running);
  auto& tenure = *key.tenure;
  const handler_kind kind = *std::exchange(tenure.running, std::nullopt);
  if (kind == handler_kind::release && !tenure.is_stuck) pace_.end(tenure.changed_at);
  const duration took = now - std::exchange(tenure.changed_at, now);
  tenure.used_at = now;
  if (std::exchange(tenure.is_stuck, false)) {
    stuck_.erase(held.key);
    --lanes_[lane_of(kind)].stuck;
  } else {
    --lanes_[lane_of(kind)].running;
  }
  if (!outcome) {
    ++counters_.failed;
    out_.notices.push_back(
        {notice::kind::handler_failed, "The handler " + name_of(kind) + " has failed for " +
                                           base::quoted(held.key) + ": " + outcome.message});
  }

  if (kind == handler_kind::acquire && outcome) {
    ++counters_.acquired;
    if (tenure.lost_at) ++counters_.lost;
    tenure.is_acquired = true;
    key.retry_pause = {};
    // The requests that have waited for it get in, even if the key has to go again by now.
    if (held.is_live && !tenure.may_release) admit_all(key);
    if (tenure.going_since) out_.stops.push_back(tenure.held->stop());
  } else if (kind == handler_kind::acquire) {
    // If we have told the handler to stop, its error is not the key's, and the requests wait on.
    const bool was_disturbed = !held.is_live || held.stop().stop_requested();
    key.acquire_error = was_disturbed ? std::nullopt : std::optional(outcome);
    if (!was_disturbed) failed_acquire_ = {base::quoted(held.key) + ": " + outcome.message, now};
    note_failure(key, now);
    end_tenure(key);
  } else if (kind == handler_kind::release && outcome && held.is_live) {
    ++counters_.released;
    pace_.note(took, tenure.is_alone, now);
    if (gives_up_at_) gives_up_at_ = now + patience();
    key.retry_pause = {};
    end_tenure(key);
  } else if (kind == handler_kind::release) {
    if (outcome) tenure.may_be_torn_down = true;
    note_failure(key, now);
  } else if (kind == handler_kind::lose) {
    end_tenure(key);
  } else if (!outcome) {
    mark_lost(key, now);
  }
  step(key, now);
}

time_point keeper::advance(time_point now) {
  follow_lease(now);
  if (std::exchange(followed_revision_, leases_.revision()) != leases_.revision())
    follow_shards(now);
  while (!timers_.empty() && timers_.begin()->first <= now)
    step(*timers_.begin()->second, now);
  give_up_if_stuck(now);
  put_off_moves(now);
  finish_moves(now);
  begin_moves(now);
  start_calls(now);
  // This comes last, so that even a request that doesn't wait starts `acquire`.
  while (!request_deadlines_.empty() && request_deadlines_.begin()->first <= now) {
    const request_id id = request_deadlines_.begin()->second;
    refuse(id, reason_of_timeout(*requests_.at(id).key, now), now);
  }

  time_point next = has_lease_ ? term_end() : base::never;
  if (!timers_.empty()) next = std::min(next, timers_.begin()->first);
  if (!request_deadlines_.empty()) next = std::min(next, request_deadlines_.begin()->first);
  if (leases_.gives_all_at() > now) next = std::min(next, leases_.gives_all_at());
  next = std::min(next, gives_up_at_.value_or(base::never));
  // Calls begin to hang without telling us.
  if (leases_.is_leaving() && lanes_[release_lane].running > 0) next = std::min(next, now + 100ms);
  for (const shard_id id : moving_) {
    if (shards_[id].phase == shard_phase::draining) next = std::min(next, shards_[id].check_at);
  }
  for (const auto& [id, move] : put_off_) {
    if (move.until > now) next = std::min(next, move.until);
  }
  return next;
}

// --- The lease and the shards ---

/// Calls `change` with each key of the shard, and then does what follows for that key.
void keeper::visit_keys(shard& home, time_point now, auto change) {
  for (auto each = home.keys.begin(); each != home.keys.end();) {
    key_state& key = (each++)->second;  // step() may erase it.
    change(key);
    step(key, now);
  }
}

// We stop a little before the lease does, so that `lose` has time to run.
time_point keeper::term_end() const {
  return leases_.lease_end() - settings_.lease / 16;
}

void keeper::follow_lease(time_point now) {
  if (has_lease_ && term_->extend(term_end(), now)) return;
  if (std::exchange(has_lease_, false)) {
    followed_revision_.reset();  // The routes depend on whether we have a lease.
    if (counters_.active > 0 && !leases_.held().empty()) {
      out_.notices.push_back({notice::kind::lease_ran_out,
                              "Our lease has run out, so " + std::to_string(counters_.active) +
                                  (settings_.can_pause ? " keys are paused." : " keys are lost.")});
    }
    for (shard& home : shards_) {
      visit_keys(home, now, [&](key_state& key) {
        if (!key.tenure) return;
        key.tenure->held->is_live = false;
        if (!settings_.can_pause) mark_lost(key, now);
      });
    }
  }
  if (now >= term_end()) return;
  term_->restart(term_end());
  has_lease_ = true;
  followed_revision_.reset();
  for (shard& home : shards_) {
    // A release has had no chance meanwhile, so its time begins again.
    visit_keys(home, now, [](key_state& key) {
      if (key.tenure) key.tenure->release_by.reset();
    });
  }
}

void keeper::follow_shards(time_point now) {
  for (shard_id id = 0; id < shards_.size(); ++id) {
    shard& home = shards_[id];
    if (const route way = leases_.route_of(id, has_lease_);
        home.holder != (way.needs_fresh_list ? nullptr : way.to)) {
      const base::unique_lock lock(home.mutex);
      home.holder = way.needs_fresh_list ? nullptr : way.to;
    }
    const std::uint64_t epoch = leases_.epoch(id);
    if (std::exchange(home.epoch, epoch) == epoch) continue;
    home.phase = epoch != 0 ? shard_phase::open : shard_phase::away;
    home.tenures = 0;
    set_shut(home, epoch == 0);
    moving_.erase(id);
    put_off_.erase(id);
    worn_out_.erase(id);
    visit_keys(home, now, [&](key_state& key) { mark_lost(key, now); });
  }
  for (auto each = requests_.begin(); each != requests_.end();) {
    const request_id id = each->first;
    step(*each->second.key, now);
    each = requests_.upper_bound(id);
  }
}

/// A leave can't wait for calls that hang. Each frees its place and adds one, so that the keys with
/// a healthy database get their turn within seconds, however many others there are.
std::size_t keeper::hanging_in_leave(time_point now) const {
  return leases_.is_leaving() ? std::min(pace_.hanging(now), stuck_calls_max) : 0;
}

// Only as many shards move at a time as keep the calls of `release` busy. The others stay open.
void keeper::begin_moves(time_point now) {
  std::size_t closing = 0;  // These count keys.
  std::size_t draining = 0;
  const auto count = [&](const shard& home) {
    if (home.phase == shard_phase::closing) closing += home.holdings;
    // A shard whose guards take long must not keep the others waiting.
    if (home.phase == shard_phase::draining && home.gate_turns <= 1) draining += home.holdings;
  };
  const release_pace::limits limit = pace_.limit(must_give_all(), now);
  // Nothing can be measured while guards last, and a leave has no time to wait for that.
  const std::size_t drain_limit =
      leases_.is_leaving() ? std::max(limit.keys, settings_.calls_max) : limit.keys;
  // Otherwise a database that hangs would take one key after the other out of service.
  const std::size_t stuck = leases_.is_leaving() ? 0 : lanes_[release_lane].stuck;
  const std::size_t hanging = hanging_in_leave(now);
  const auto is_full = [&] {
    const std::size_t calls = lanes_[release_lane].running + lanes_[release_lane].queued() + stuck;
    return !leases_.has_conflict() &&
           (closing >= settings_.calls_max + hanging || calls >= limit.calls + 2 * hanging ||
            calls + draining >= drain_limit + hanging);
  };
  for (const shard_id id : moving_)
    count(shards_[id]);
  if (is_full()) return;

  (leases_.to_give(now) | worn_out_).for_each([&](shard_id id) {
    shard& home = shards_[id];
    if (home.phase != shard_phase::open) return;
    if (home.holdings > 0 && (is_full() || !has_lease_)) return;
    if (const auto move = put_off_.find(id); move != put_off_.end() && !must_give_all()) {
      if (now < move->second.until || stuck_.contains(move->second.key)) return;
    }
    home.phase = shard_phase::draining;
    home.going_since = home.gate_turns_at = now;
    home.gate_turns = 0;
    moving_.insert(id);
    drain(home, now);
    count(home);
  });
  finish_moves(now);
}

void keeper::put_off_moves(time_point now) {
  for (auto& [id, key] : std::exchange(failing_, {})) {
    shard& home = shards_[id];
    if (home.phase != shard_phase::closing || must_give_all()) continue;
    out_.notices.push_back({notice::kind::move_is_put_off,
                            base::quoted(key) + " can't be released, so its move is put off."});
    put_off_move& move = put_off_[id];
    move.key = std::move(key);
    move.pause = std::clamp(2 * move.pause, move_pause_min, move_pause_max);
    move.until = now + move.pause;
    home.phase = shard_phase::open;
    set_shut(home, false);
    moving_.erase(id);
    visit_keys(home, now, [](key_state&) {});
  }
  if (put_off_.empty()) return;
  const shard_set going = leases_.to_give(now) | worn_out_;
  std::erase_if(put_off_, [&](const auto& each) { return !going.contains(each.first); });
}

void keeper::finish_moves(time_point now) {
  std::erase_if(moving_, [&](shard_id id) {
    shard& home = shards_[id];
    if (home.phase == shard_phase::draining && now >= home.check_at) drain(home, now);
    if (home.phase != shard_phase::closing || home.holdings > 0) return false;
    home.phase = shard_phase::away;
    home.epoch = 0;
    put_off_.erase(id);
    worn_out_.erase(id);
    leases_.released(id);
    return true;
  });
}

void keeper::drain(shard& home, time_point now) {
  const auto is_busy = [](const auto& each) {
    const auto& tenure = each.second.tenure;
    return tenure && !tenure->lost_at && !tenure->may_release &&
           (!tenure->is_acquired || tenure->held->guards > 0);
  };
  const auto has_late_guards = [](const auto& each) {
    return each.second.tenure && each.second.tenure->held->late_guards > 0;
  };
  base::unique_lock lock(home.mutex);
  // The gate lets guards in for half the timeout, and those too get the whole of it.
  time_point deadline = home.going_since + settings_.release_timeout;
  if (now >= deadline && std::ranges::any_of(home.keys, has_late_guards))
    deadline += settings_.release_timeout / 2;
  const bool is_drained =
      now >= deadline || leases_.has_conflict() || std::ranges::none_of(home.keys, is_busy);
  if (is_drained) home.is_shut = true;
  lock.unlock();
  if (is_drained) return close(home, now);
  if (now >= home.gate_turns_at) turn_gate(home, now);
  home.check_at = std::min({next_check(home.going_since, now), home.gate_turns_at, deadline});
}

// A guard may be waiting for a request to another key that is draining too, whose guards may be
// waiting for a request to this one. We can't tell such requests from new ones. So a shard that
// doesn't drain is shut and opened in turn, for random and growing times, until it happens to be
// shut while the other is open. It stays shut in the second half of its time, for requests that are
// long.
void keeper::turn_gate(shard& home, time_point now) {
  const time_point half_time = home.going_since + settings_.release_timeout / 2;
  const duration period = first_gate_period * (1U << std::min(home.gate_turns / 2, 4U));
  const auto spread = random_.below(static_cast<std::uint64_t>(period.count()));
  const bool shuts = !home.is_shut || now >= half_time;
  home.gate_turns_at =
      now >= half_time
          ? base::never
          : std::min(half_time, now + period / 2 + duration(static_cast<std::int64_t>(spread)));
  ++home.gate_turns;
  set_shut(home, shuts);
  visit_keys(home, now, [&](key_state& key) {
    if (shuts && key.tenure && !key.tenure->held->stop().stop_requested())
      out_.stops.push_back(key.tenure->held->stop());
  });
}

void keeper::close(shard& home, time_point now) {
  home.phase = shard_phase::closing;
  visit_keys(home, now, [&](key_state& key) {
    if (key.tenure) end_guards(key, now);
  });
}

/// For how long no release may succeed before we give up all keys that have to go. In a conflict
/// they have two holders meanwhile, and the other's fencing tokens may be what fails our releases.
duration keeper::patience() const {
  return leases_.has_conflict() ? settings_.lease / 2 : 2 * settings_.release_timeout;
}

// Without this, a leave during an outage of the application's database would wait for the deadline
// of one shard after the other.
void keeper::give_up_if_stuck(time_point now) {
  if (!must_give_all()) return gives_up_at_.reset();
  if (!gives_up_at_ && !leases_.to_give(now).empty()) gives_up_at_ = now + patience();
  if (now < gives_up_at_.value_or(base::never)) return;
  gives_up_at_ = base::never;
  if (counters_.active > 0) {
    out_.notices.push_back({notice::kind::release_gave_up,
                            "No release succeeds any more, so the remaining keys are lost."});
  }
  leases_.held().for_each([&](shard_id id) {
    shard& home = shards_[id];
    home.phase = shard_phase::closing;
    set_shut(home, true);
    moving_.insert(id);
    visit_keys(home, now, [&](key_state& key) { mark_lost(key, now); });
  });
}

void keeper::set_shut(shard& home, bool is_shut) {
  const base::unique_lock lock(home.mutex);
  home.is_shut = is_shut;
  home.is_draining = home.phase == shard_phase::draining;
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
  if (const auto kind = due_handler(key, now)) {
    const priority rank = key.requests.empty() ? ordinary : awaited;
    if (!std::exchange(key.is_queued[lane_of(*kind)][rank], true))
      lanes_[lane_of(*kind)].queues[rank].push_back(&key);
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
  auto& tenure = *key.tenure;
  shard& home = shards_[key.shard];
  if (tenure.running && !tenure.is_stuck && now >= tenure.call_deadline) mark_stuck(key, now);
  if (tenure.may_release && !tenure.lost_at) settle_release(key, now);
  if (settings_.idle_timeout != duration{} && key.open && !key.is_kept) check_idleness(key, now);
  set_open(key, tenure.is_acquired && !tenure.running && !tenure.is_paused &&
                    tenure.held->is_live && !tenure.going_since && !tenure.may_release);

  if (tenure.going_since && !tenure.may_release && !tenure.lost_at) {
    const bool is_busy = !tenure.is_acquired || tenure.held->guards > 0;
    if (!is_busy || now >= *tenure.going_since + settings_.release_timeout) end_guards(key, now);
  }
  // A lost key holds up its shard until `lose` has finished, but not for longer than it would have
  // had after the end of the lease.
  if (tenure.lost_at && now >= *tenure.lost_at + settings_.lease / 8 &&
      std::exchange(tenure.holds_up_shard, false))
    --home.holdings;
}

/// Decides what becomes of a key that has not been released yet. Only a leave and deactivate() give
/// it up. Otherwise its state is worth more than its going.
void keeper::settle_release(key_state& key, time_point now) {
  auto& tenure = *key.tenure;
  const shard& home = shards_[key.shard];
  const bool is_deactivated = tenure.going_since && !tenure.is_idle;
  if (is_deactivated || (leases_.is_leaving() && home.phase != shard_phase::open)) {
    // While no release succeeds, the fault is not this key's, and give_up_if_stuck() decides.
    const bool is_outage = !is_deactivated && pace_.succeeded_at() < home.going_since;
    if (tenure.release_attempts > 0 && (!tenure.release_by || is_outage))
      tenure.release_by = now + settings_.release_timeout;
    // While other calls succeed, this one may only be waiting for its turn at the database.
    if (tenure.release_by && tenure.running && !is_deactivated)
      tenure.release_by =
          std::max(*tenure.release_by, pace_.succeeded_at() + settings_.release_timeout);
    if (!tenure.release_by || now < *tenure.release_by || !has_lease_) return;
    out_.notices.push_back(
        {notice::kind::release_gave_up,
         base::quoted(*key.name) + " was not released within release_timeout, so it is lost."});
    return mark_lost(key, now);
  }
  if (home.phase == shard_phase::closing) {
    const unsigned attempts_max =
        now < home.going_since + failing_move_max ? release_attempts_max : 1;
    const bool keeps_failing =
        tenure.running ? tenure.is_stuck : tenure.release_attempts >= attempts_max;
    if (keeps_failing && has_lease_) failing_.emplace(key.shard, *key.name);
    return;
  }
  const bool is_needed = !tenure.is_idle || key.is_kept || !key.requests.empty();
  if (home.phase != shard_phase::open || tenure.running || !is_needed) return;
  if (tenure.may_be_torn_down) return;

  // It is served again. Its job may have stopped or not, so `pause` comes before `resume`.
  tenure = {.held = tenure.held,
            .changed_at = now,
            .used_at = now,
            .is_acquired = true,
            .is_paused = tenure.is_paused};
  key.retry_pause = {};
  key.retry_at = {};
  tenure.held->renew_stop();
  tenure.held->are_guards_valid = true;
  if (settings_.can_pause) tenure.held->is_live = false;
}

void keeper::check_idleness(key_state& key, time_point now) {
  auto& tenure = *key.tenure;
  const base::unique_lock lock(shards_[key.shard].mutex);
  // A guard that lives now may end just after this check, so it counts for the next one too.
  if (std::exchange(key.was_used, tenure.held->guards != 0) || key.was_used) tenure.used_at = now;
  if (now < tenure.used_at + settings_.idle_timeout) return;
  key.open = nullptr;
  tenure.going_since = now;
  tenure.is_idle = true;
}

void keeper::set_open(key_state& key, bool is_open) {
  if (is_open == (key.open != nullptr)) return;
  const base::unique_lock lock(shards_[key.shard].mutex);
  key.open = is_open ? key.tenure->held : nullptr;
}

/// The key has waited long enough for its guards and its `acquire`, or they have all ended.
void keeper::end_guards(key_state& key, time_point now) {
  auto& tenure = *key.tenure;
  if (tenure.lost_at || std::exchange(tenure.may_release, true)) return;
  set_open(key, false);
  tenure.held->are_guards_valid = false;
  if (!tenure.is_acquired) return mark_stuck(key, now);
  if (tenure.held->guards == 0 || leases_.has_conflict()) return;
  out_.notices.push_back({notice::kind::guards_overdue,
                          "A guard of " + base::quoted(*key.name) +
                              " has outlasted release_timeout, and is now invalid. Let long "
                              "requests watch tenure::stop_token()."});
}

void keeper::mark_stuck(key_state& key, time_point now) {
  auto& tenure = *key.tenure;
  tenure.is_stuck = true;
  stuck_.insert(*key.name);
  --lanes_[lane_of(*tenure.running)].running;
  ++lanes_[lane_of(*tenure.running)].stuck;
  out_.notices.push_back({notice::kind::handler_is_stuck, describe_stuck(key, now) + '.'});
  // A release may hang only because the database is down; see settle_release().
  if (tenure.running == handler_kind::release) return pace_.end(tenure.changed_at);
  mark_lost(key, now);
}

std::string keeper::describe_stuck(const key_state& key, time_point now) const {
  const auto age = std::chrono::duration_cast<milliseconds>(now - key.tenure->changed_at);
  return "The key " + base::quoted(*key.name) + " is stuck: its handler " +
         name_of(*key.tenure->running) + " has been running for " + std::to_string(age.count()) +
         " ms";
}

void keeper::mark_lost(key_state& key, time_point now) {
  if (!key.tenure || key.tenure->lost_at) return;
  auto& tenure = *key.tenure;
  tenure.lost_at = now;
  tenure.held->is_live = false;
  set_open(key, false);
  if (tenure.running) out_.stops.push_back(tenure.held->stop());
  if (!tenure.is_acquired) return;
  ++counters_.lost;
  if (leases_.is_leaving()) ++counters_.lost_in_leave;
}

void keeper::end_tenure(key_state& key) {
  key.tenure->held->is_live = false;
  if (key.tenure->holds_up_shard) --shards_[key.shard].holdings;
  key.tenure.reset();
  --counters_.active;
}

void keeper::note_failure(key_state& key, time_point now) {
  key.retry_pause = std::clamp(2 * key.retry_pause, retry_pause_min, retry_pause_max);
  key.retry_at = now + key.retry_pause;
}

time_point keeper::next_step_of(const key_state& key, time_point now) const {
  time_point next = base::never;
  const auto at = [&](time_point when) {
    if (when > now) next = std::min(next, when);
  };
  at(key.retry_at);
  if (!key.tenure) {
    // The pause grows only if the next attempt still finds it.
    if (key.retry_pause != duration{}) at(key.retry_at + 2 * retry_pause_max);
    return next;
  }
  const auto& tenure = *key.tenure;
  if (tenure.running && !tenure.is_stuck) at(tenure.call_deadline);
  if (tenure.lost_at) {
    if (tenure.holds_up_shard) at(*tenure.lost_at + settings_.lease / 8);
    return next;
  }
  if (tenure.release_by) at(*tenure.release_by);
  if (tenure.going_since && !tenure.may_release) at(next_check(*tenure.going_since, now));
  if (settings_.idle_timeout != duration{} && key.open && !key.is_kept)
    at(now + settings_.idle_timeout / 6);
  return next;
}

// --- Its handlers ---

keeper::lane_id keeper::lane_of(handler_kind kind) {
  if (kind == handler_kind::acquire) return acquire_lane;
  return kind == handler_kind::release ? release_lane : other_lane;
}

std::optional<handler_kind> keeper::due_handler(const key_state& key, time_point now) const {
  const bool may_try = has_lease_ && now >= key.retry_at;
  if (!key.tenure) {
    const shard& home = shards_[key.shard];
    const bool is_wanted = key.is_kept || !key.requests.empty();
    if (is_wanted && may_try && !home.is_shut && !worn_out_.contains(key.shard))
      return handler_kind::acquire;
    return std::nullopt;
  }
  const auto& tenure = *key.tenure;
  if (tenure.running) return std::nullopt;
  if (tenure.lost_at) return handler_kind::lose;
  if (tenure.is_paused) return has_lease_ ? std::optional(handler_kind::resume) : std::nullopt;
  if (!tenure.held->is_live) return handler_kind::pause;
  return tenure.may_release && may_try ? std::optional(handler_kind::release) : std::nullopt;
}

void keeper::start_calls(time_point now) {
  for (const lane_id id : {other_lane, release_lane, acquire_lane}) {
    lane& its = lanes_[id];
    // The other lanes can't have more stuck calls than we hold keys, and must never be blocked.
    const std::size_t too_many_stuck =
        id == acquire_lane ? std::max(stuck_.size(), stuck_calls_max) - stuck_calls_max : 0;
    std::size_t limit = settings_.calls_max;
    if (id == release_lane) {
      const std::size_t hanging = hanging_in_leave(now);
      limit = std::min(limit, pace_.limit(must_give_all(), now).calls + hanging) + hanging;
    }
    while (its.queued() > 0) {
      const priority rank = its.queues[awaited].empty() ? ordinary : awaited;
      key_state& key = *its.queues[rank].front();
      // Much may have happened while it was waiting for its turn. Keys whose requests have given up
      // leave the queue even if no call can start, so that they don't pile up.
      const auto kind = due_handler(key, now);
      const bool is_due =
          kind && lane_of(*kind) == id && (rank == ordinary || !key.requests.empty());
      if (is_due && its.running + too_many_stuck >= limit) break;
      its.queues[rank].pop_front();
      key.is_queued[id][rank] = false;
      if (is_due) start(*kind, key, now);
      step(key, now);
    }
  }
}

void keeper::start(handler_kind kind, key_state& key, time_point now) {
  if (kind == handler_kind::acquire) {
    shard& home = shards_[key.shard];
    if (++home.tenures == settings_.tenures_per_epoch) worn_out_.insert(key.shard);
    const std::uint64_t token = home.epoch << tenure_bits | home.tenures;
    key.tenure = {.held = std::make_shared<holding>(*key.name, token, term_)};
    key.acquire_error.reset();
    ++home.holdings;
    ++counters_.active;
  }
  auto& tenure = *key.tenure;
  tenure.running = kind;
  tenure.changed_at = now;
  tenure.call_deadline = now + settings_.handler_timeout;
  if (kind == handler_kind::release) {
    ++tenure.release_attempts;
    pace_.begin(now);
    tenure.call_deadline = tenure.release_by.value_or(now + settings_.release_timeout);
  }
  if (kind == handler_kind::pause) tenure.is_paused = true;
  if (kind == handler_kind::resume) {
    tenure.is_paused = false;
    tenure.held->is_live = true;
  }
  tenure.is_alone = ++lanes_[lane_of(kind)].running == 1;
  out_.calls.emplace_back(kind, tenure.held);
}

bool keeper::has_calls() const {
  return std::ranges::any_of(lanes_,
                             [](const lane& each) { return each.running + each.queued() > 0; });
}

// --- Its requests ---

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
    answer_all(key, {errc::stopped, has_left_text});
  } else if (home.phase == shard_phase::open && key.tenure && key.tenure->is_stuck) {
    answer_all(key, {errc::timed_out, describe_stuck(key, now)});
  } else if (home.phase == shard_phase::open && key.acquire_error && now < key.retry_at) {
    answer_all(key, *key.acquire_error);
  }
}

void keeper::answer(request_id id, result<enter_result> given) {
  const waiting_request request = requests_.extract(id).mapped();
  request.key->requests.erase(id);
  request_deadlines_.erase({request.deadline, id});
  out_.answers.emplace_back(id, std::move(given));
}

void keeper::answer_all(key_state& key, const result<>& reason) {
  while (!key.requests.empty())
    answer(*key.requests.begin(), {reason, {}});
}

void keeper::admit_all(key_state& key) {
  if (key.requests.empty()) return;
  {
    const base::unique_lock lock(shards_[key.shard].mutex);
    key.was_used = true;
  }
  const bool is_late = shards_[key.shard].is_draining;
  key.tenure->held->add_guards(key.requests.size(), is_late);
  while (!key.requests.empty())
    answer(*key.requests.begin(), {{}, {.held = key.tenure->held, .is_late = is_late}});
}

result<> keeper::reason_of_timeout(const key_state& key, time_point now) const {
  const shard& home = shards_[key.shard];
  const std::string trouble = leases_.trouble(now);
  const std::string because = trouble.empty() ? "" : "; " + trouble;
  if (!has_lease_) return {errc::unreachable, "this member has no lease" + because};
  if (home.phase == shard_phase::open)
    return {errc::timed_out, "the key has not been acquired yet"};
  if (leases_.sessions().place_of(key.shard).target == nullptr)
    return {errc::timed_out, "no member takes keys at the moment" + because};
  return {errc::timed_out, "the key is moving, or its holder doesn't answer"};
}

// --- For the operator ---

std::vector<std::string> keeper::unreleased_keys() const {
  std::vector<std::string> keys;
  for (const auto& [id, move] : put_off_)
    keys.push_back(move.key);
  return keys;
}

// Once a call has succeeded, a failure may be the key's own, and clients choose the keys.
std::string keeper::acquire_trouble(time_point now) const {
  const auto& [text, failed_at] = failed_acquire_;
  if (counters_.acquired > 0 || text.empty() || now >= failed_at + failure_shown_for) return {};
  return "acquire has never succeeded here, and fails for " + text;
}

std::vector<held_key> keeper::list_keys(std::size_t limit, time_point now) const {
  std::vector<const key_state*> keys;
  for (const shard& home : shards_) {
    for (const auto& [name, key] : home.keys) {
      if (key.tenure) keys.push_back(&key);
    }
  }
  const auto is_active = [this](const key_state& key) {
    return key.open && shards_[key.shard].phase == shard_phase::open;
  };
  const auto is_unreleased = [this](const key_state& key) {
    const auto found = put_off_.find(key.shard);
    return found != put_off_.end() && found->second.key == *key.name;
  };
  const auto shown = keys.begin() + static_cast<std::ptrdiff_t>(std::min(limit, keys.size()));
  std::ranges::partial_sort(keys, shown, {}, [&](const key_state* key) {
    return std::tuple(!key->tenure->is_stuck, !is_unreleased(*key), is_active(*key),
                      key->tenure->changed_at);
  });
  keys.erase(shown, keys.end());

  std::vector<held_key> rows;
  for (const key_state* key : keys) {
    const auto& tenure = *key->tenure;
    const char* stage = is_active(*key) ? "active" : "draining";
    if (is_unreleased(*key)) stage = "unreleased";
    if (tenure.may_release) stage = "releasing";
    if (!tenure.held->is_live) stage = tenure.lost_at ? "losing" : "paused";
    if (tenure.running) stage = stage_names.at(static_cast<std::size_t>(*tenure.running));
    rows.push_back({.key = *key->name,
                    .stage = stage,
                    .age = std::chrono::duration_cast<milliseconds>(now - tenure.changed_at),
                    .guards = tenure.held->guards,
                    .is_stuck = tenure.is_stuck});
  }
  return rows;
}

}  // namespace lifering::ownership_detail
