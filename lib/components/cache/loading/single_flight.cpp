#include "cache/loading/single_flight.hpp"

#include <algorithm>

#include "cache/loading/cache_store.hpp"

namespace lifering::cache_detail {
namespace {

/// The deadlines of the callers that wait for one key are checked at most this often, because each
/// check visits all of those callers.
constexpr duration deadline_resolution = milliseconds{5};
/// The pause before a failed release of a load lock is retried.
constexpr duration release_retry_pause = milliseconds{100};

/// Makes a request that takes or releases a key's load lock. Both have the kind operation::fill.
shard_request lock_request(const std::string& key, std::string body) {
  return {.kind = operation::fill, .key = key, .body = std::move(body)};
}

}  // namespace

void single_flight::get(const std::string& key, instant began, instant deadline, caller_id caller,
                        batch_id batch) {
  key_fetch* fetch = find_or_begin_fetch(key, batch);
  if (fetch == nullptr) {
    const auto rejection = stopped_ ? failure(errc::stopped, "the cache is shutting down")
                                    : failure(errc::busy,
                                              "too many keys are being loaded concurrently; retry "
                                              "later or increase max_requests");
    return output_.complete_get(caller, rejection, false);
  }
  const instant fallback_at = began + (deadline - began) / 2;
  fetch->callers.push_back({began, deadline, fallback_at, caller});
  fetch->check_callers_at = std::min(fetch->check_callers_at, fallback_at);
  set_alarm(*fetch);
  revalidate_stale_result(*fetch);
}

void single_flight::prefetch(const std::string& key, batch_id batch) {
  if (key_fetch* fetch = find_or_begin_fetch(key, batch)) fetch->is_prefetch = true;
}

single_flight::key_fetch* single_flight::find_or_begin_fetch(const std::string& key,
                                                             batch_id batch) {
  if (stopped_ || (fetches_.size() >= max_fetches_ && !fetches_.contains(key))) return nullptr;
  const auto [found, is_new] = fetches_.try_emplace(key);
  key_fetch& fetch = found->second;
  if (is_new) {
    fetch.key = &found->first;
    fetch.batch = batch;
    begin_attempt(fetch);
  }
  return &fetch;
}

void single_flight::cancel(const std::string& key, caller_id caller) {
  key_fetch* fetch = find_or_null(fetches_, key);
  const auto is_canceled = [caller](const waiting_caller& each) { return each.id == caller; };
  if (fetch != nullptr && std::erase_if(fetch->callers, is_canceled) != 0)
    output_.complete_get(caller, failure(errc::canceled, "the call was canceled"), false);
}

// Other members may have copies of the old value. We don't invalidate those copies, but wait until
// they are more than `near_time` old, even by a clock that is 6% slower than ours.
void single_flight::on_changed(const result<>& response, std::function<void()> done) {
  if (!response) return done();
  const duration wait = duration(settings_.near_time) * 17 / 16 + duration{1};
  delayed_tasks_.emplace(now_ + wait, std::move(done));
}

// The fetch keeps the key's expired result, to return it if the load fails. But a set() or remove()
// may have replaced that result since our last lookup. So when a new caller arrives, this queries
// the key's owner again, and drops the result if the owner has another version.
void single_flight::revalidate_stale_result(key_fetch& fetch) {
  if (!fetch.attempt.stale || fetch.callers.empty() ||
      is_recent_for(fetch.attempt.stale->current_at, fetch.callers.back()) ||
      std::exchange(fetch.attempt.stale->is_being_checked, true)) {
    return;
  }
  const auto then = [this, key = *fetch.key,
                     requested_at = now_](const result<std::string>& response) {
    key_fetch* waiting = find_or_null(fetches_, key);
    if (waiting == nullptr || !waiting->attempt.stale) return;
    if (record::decode(bytes_of(response), requested_at).version != waiting->attempt.seen_version)
      return waiting->attempt.stale.reset();
    waiting->attempt.stale->current_at = std::max(waiting->attempt.stale->current_at, requested_at);
    waiting->attempt.stale->is_being_checked = false;
    revalidate_stale_result(*waiting);
  };
  output_.submit({.key = *fetch.key, .body = cache_store::lookup(fetch.attempt.seen_version)},
                 then);
}

// Whether a caller may get a result that was known to be up to date at `current_at`. A set() or
// remove() takes at least `near_time`. So if the call began later than that after `current_at`, a
// completed set() or remove() may have replaced the result, and the caller must not get it.
bool single_flight::is_recent_for(instant current_at, const waiting_caller& waiting) const {
  return waiting.began <= current_at + settings_.near_time;
}

bool single_flight::has_fallback_load(const key_fetch& fetch, const waiting_caller& waiting) const {
  return fetch.fallback && is_recent_for(fetch.fallback->began, waiting);
}

bool single_flight::may_get_stale(const key_fetch& fetch, const waiting_caller& waiting) const {
  return fetch.attempt.stale && now_ < fetch.attempt.stale->until &&
         is_recent_for(fetch.attempt.stale->current_at, waiting);
}

void single_flight::begin_attempt(key_fetch& fetch) {
  fetch.attempt = {.known_version = output_.near_version(*fetch.key)};
  queue_lookup(fetch);
}

void single_flight::queue_lookup(const key_fetch& fetch) {
  // A key that another member is loading must not delay the rest of its batch.
  const batch_id held_batch = fetch.attempt.has_waited ? 0 : fetch.batch;
  loads_.hold_batch(held_batch);
  unsent_lookups_.push_back({*fetch.key, held_batch});
}

// Sends the queued lookups, with one submit_many() for each owner. A single submit_many() would
// complete only when all owners have responded, so a slow owner would delay all keys.
void single_flight::send_lookups() {
  const auto request_for = [this](const std::string& key) {
    return cache_store::lookup(fetches_.at(key).attempt.known_version);
  };
  if (unsent_lookups_.size() <= 1 || output_.own_id() == 0) {
    for (const lookup& each : unsent_lookups_) {
      output_.submit({.key = each.key, .body = request_for(each.key)},
                     [this, each, requested_at = now_](const result<std::string>& response) {
                       on_looked_up(each, response, requested_at);
                     });
    }
    return unsent_lookups_.clear();
  }
  std::map<node_id, std::vector<lookup>> by_owner;
  for (lookup& each : std::exchange(unsent_lookups_, {}))
    by_owner[output_.owner_of(each.key)].push_back(std::move(each));
  for (auto& [owner, lookups] : by_owner) {
    read_list reads;
    reads.reserve(lookups.size());
    for (const lookup& each : lookups)
      reads.emplace_back(each.key, request_for(each.key));
    output_.submit_many(std::move(reads), [this, sent = std::move(lookups),
                                           requested_at = now_](const auto& responses) {
      for (std::size_t i = 0; i < sent.size(); ++i)
        on_looked_up(sent[i], responses[i], requested_at);
    });
  }
}

void single_flight::on_looked_up(const lookup& sent, const result<std::string>& response,
                                 instant requested_at) {
  key_fetch& fetch = fetches_.at(sent.key);
  response ? on_record(fetch, record::decode(bytes_of(response), requested_at), requested_at)
           : fall_back(fetch);
  loads_.release_batch(sent.held_batch);
}

// Takes the fetch's next step, given the record that the key's owner had at some time after
// `requested_at`.
void single_flight::on_record(key_fetch& fetch, const record& seen, instant requested_at) {
  const std::string& key = *fetch.key;
  fetch_attempt& attempt = fetch.attempt;
  const bool missed = attempt.missed;
  const bool has_new_version = missed && seen.version != 0 && seen.version != attempt.seen_version;
  const bool has_new_failure = missed && seen.failure && seen.failure->id != attempt.seen_failure;
  if (seen.is_servable(requested_at) || (has_new_version && seen.has_result())) {
    std::optional<loaded_value> outcome = result_from(seen, fetch);
    // We told the owner that we have a copy of this version, so the owner didn't send the value.
    // But our copy has been evicted meanwhile. Retry the lookup, and request the value this time.
    if (!outcome) {
      attempt.known_version = 0;
      return queue_lookup(fetch);
    }
    const node_id self = output_.own_id();
    if (seen.is_servable(requested_at) && (self == 0 || output_.owner_of(key) != self))
      store_near_entry(key, *outcome, seen.version,
                       std::min(seen.served_until, requested_at + settings_.near_time));
    if (seen.wants_refresh(requested_at)) refresh(key, fetch.batch);
    return end_attempt(fetch, requested_at, *std::move(outcome), !missed && !fetch.fallback);
  }
  // A new version without a result means that the owner could not store the loaded value, so we
  // load it ourselves.
  if (has_new_version) return fall_back(fetch);
  // If two loads of this key have failed on other members, we stop waiting and load it ourselves.
  // Otherwise, while the database is down, each member would have to wait until all the others have
  // failed one after another.
  if (has_new_failure && ++attempt.seen_failures == 2) return fall_back(fetch);

  std::optional<loaded_value> stale;
  if (seen.has_result() && requested_at < seen.stale_until) stale = result_from(seen, fetch);
  attempt.stale.reset();
  if (stale) attempt.stale = {*std::move(stale), requested_at, seen.stale_until};
  attempt.missed = true;
  attempt.known_version = attempt.seen_version = seen.version;
  attempt.seen_failure = seen.failure ? seen.failure->id : 0;

  const bool waits = must_wait(fetch, seen, requested_at);
  if (stopped_ || (fetch.callers.empty() && (waits || !fetch.is_prefetch)))
    return retry_or_erase(fetch);
  if (waits) {
    // If many callers are waiting, we also load the key ourselves. Otherwise one hung load on
    // another member could pile up callers until `max_requests` is reached and new calls are
    // rejected.
    const bool has_many_callers = output_.waiting_callers() > fetches_.size() + max_fetches_ / 2;
    if (has_many_callers && !fetch.fallback) begin_fallback_load(fetch);
    // The time of the next poll is rounded up to a multiple of the interval, so that the polls of
    // many keys coincide and can be sent in one request.
    attempt.has_waited = true;
    fetch.next_poll_at = (now_ / attempt.poll_interval + 1) * attempt.poll_interval;
    attempt.poll_interval = std::min(2 * attempt.poll_interval, max_poll_interval);
    return set_alarm(fetch);
  }
  acquire_lock(key, attempt.known_version, seen.lock ? seen.lock->id : 0, load_kind::locked,
               fetch.batch);
}

// If our loads fail as well, the cause is probably the database or certain keys. We then wait as
// usual, because a second query would only add to the database's load.
bool single_flight::may_take_over(const load_lock& lock) const {
  return (lock.is_preemptible && !health_.is_failing()) || output_.was_removed(lock.holder);
}

bool single_flight::must_wait(const key_fetch& fetch, const record& seen,
                              instant requested_at) const {
  if (seen.is_loading(requested_at) && !may_take_over(*seen.lock)) return true;
  if (health_.is_backing_off(seen.lock ? seen.lock->id : fetch.attempt.seen_failure, now_))
    return true;
  // While we waited for another member, we may have begun a local load without the lock. If that
  // load will serve all callers, we don't take the lock, which would start a second load.
  return fetch.attempt.has_waited &&
         std::ranges::all_of(fetch.callers, [&](const waiting_caller& each) {
           return has_fallback_load(fetch, each);
         });
}

std::optional<loaded_value> single_flight::result_from(const record& seen, key_fetch& fetch) {
  if (!seen.omits_value) return seen.to_loaded();
  if (fetch.attempt.stale && fetch.attempt.seen_version == seen.version)
    return std::exchange(fetch.attempt.stale, std::nullopt).value().found;
  return output_.near_value(*fetch.key, seen.version);
}

void single_flight::refresh(const std::string& key, batch_id batch) {
  if (stopped_ || refreshes_.size() >= max_fetches_ || !refreshes_.insert(key).second) return;
  const auto begin = [=, this] {
    if (!stopped_) acquire_lock(key, output_.near_version(key), 0, load_kind::refresh, batch);
  };
  const duration delay = health_.refresh_delay();
  if (delay == duration::zero()) return begin();
  delayed_tasks_.emplace(now_ + delay, begin);
}

void single_flight::acquire_lock(const std::string& key, load_id known_version, load_id replaced,
                                 load_kind kind, batch_id batch) {
  const load next{++last_id_, key, {}, kind};
  const load_lock lock{next.id, output_.own_id(), settings_.load_timeout, health_.is_failing()};
  loads_.hold_batch(batch);
  output_.submit(lock_request(key, cache_store::acquire(known_version, replaced, lock)),
                 [this, next, batch, requested_at = now_](const result<std::string>& response) {
                   on_acquired(next, batch, response, requested_at);
                   loads_.release_batch(batch);
                 });
}

void single_flight::on_acquired(load next, batch_id batch, const result<std::string>& response,
                                instant requested_at) {
  const record seen = record::decode(bytes_of(response), requested_at);
  next.began = now_;
  if (seen.lock && seen.lock->id == next.id) {
    if (next.kind == load_kind::locked) fetches_.at(next.key).attempt.awaited = step::locked_load;
    return begin_load(next, batch);
  }
  // Our request for the lock has timed out, but the owner may still grant it later, even after a
  // remove() of the key. A value that we load now could then outlive that remove(), so we never
  // store it under that lock, and release the lock instead.
  if (response.error() == errc::timed_out) release_lock(next);
  if (next.kind == load_kind::refresh) return static_cast<void>(refreshes_.erase(next.key));
  key_fetch& fetch = fetches_.at(next.key);
  // We didn't get the lock. If the key now has a value, or another member is loading it, we
  // continue as after a lookup. Otherwise the request has failed or the owner had no room for the
  // lock, and we load the key without the lock.
  if (!response || !(seen.is_servable(requested_at) || seen.is_loading(requested_at)))
    return fall_back(fetch);
  on_record(fetch, seen, requested_at);
}

// Stops querying the key's owner, and completes the callers from a fallback load: a local load
// without the lock.
void single_flight::fall_back(key_fetch& fetch) {
  if (!fetch.is_wanted()) return retry_or_erase(fetch);
  fetch.attempt.awaited = step::fallback_load;
  if (!fetch.fallback) begin_fallback_load(fetch);
}

void single_flight::begin_fallback_load(key_fetch& fetch) {
  fetch.fallback = {++last_id_, now_};
  begin_load({fetch.fallback->id, *fetch.key, now_, load_kind::fallback}, fetch.batch);
}

void single_flight::begin_load(const load& next, batch_id batch) {
  if (stopped_) return abandon(next);
  loads_.add(next, batch);
}

// Drops a queued load whose callers have all gone, since it would only delay the loads of other
// callers. Returns whether it was dropped.
bool single_flight::drop_if_unwanted(const load& queued) {
  if (queued.kind == load_kind::refresh) return false;
  if (queued.has_lock()) {
    if (fetches_.at(queued.key).is_wanted()) return false;
    release_lock(queued);
    retry_or_erase(fetches_.at(queued.key));
  } else {
    // The fetch may be gone: another member's load may have served its callers meanwhile.
    const key_fetch* fetch = find_or_null(fetches_, queued.key);
    if (fetch != nullptr && fetch->is_wanted()) return false;
    on_fallback_dropped(queued);
  }
  loads_.take(queued.id);
  return true;
}

void single_flight::on_loaded(load ended, load_outcome outcome) {
  const bool failed = !outcome;
  if (!loads_.take(ended.id)) {
    if (failed) return;
    health_.record_late_success();
    // We had given this load up as overdue. The owner still accepts its value if no other member
    // has taken the lock since.
    if (ended.has_lock()) begin_fill({std::move(ended), std::move(outcome), true});
    return;
  }
  failed ? health_.record_failure(now_ - *ended.called_at) : health_.record_success();
  if (failed && stopped_) return abandon(std::move(ended));
  if (failed) output_.count_failed_load();
  if (ended.has_lock()) return begin_fill({std::move(ended), std::move(outcome)});
  if (!failed) {
    // A value that was loaded without the lock isn't stored at the owner. So we keep it in the near
    // cache, or each get() would call the loader again.
    const duration lifetime =
        record::of(outcome->value, ended.id, outcome->expiry, settings_).served_until;
    store_near_entry(ended.key, *outcome, ended.id,
                     ended.began + std::min<duration>(lifetime, settings_.near_time));
  }
  on_fallback_loaded(ended, std::move(outcome));
}

// Passes the outcome of a local load without the lock to the callers that now wait for its key, if
// there are any. Another member's load may have served the original callers meanwhile.
void single_flight::on_fallback_loaded(const load& ended, load_outcome outcome) {
  key_fetch* fetch = find_or_null(fetches_, ended.key);
  if (fetch == nullptr) return;
  if (!end_fallback_load(*fetch, ended.id))
    return complete_callers(*fetch, ended.began, std::move(outcome));
  const instant current_at = outcome ? ended.began : now_;
  end_attempt(*fetch, current_at, std::move(outcome));
}

void single_flight::on_fallback_dropped(const load& dropped) {
  key_fetch* fetch = find_or_null(fetches_, dropped.key);
  if (fetch != nullptr && end_fallback_load(*fetch, dropped.id)) retry_or_erase(*fetch);
}

bool single_flight::end_fallback_load(key_fetch& fetch, load_id id) {
  const bool is_latest = fetch.fallback && fetch.fallback->id == id;
  if (is_latest) fetch.fallback.reset();
  return is_latest && fetch.attempt.awaited == step::fallback_load;
}

std::string single_flight::fill_request(const finished_load& finished) const {
  const load_id id = finished.ended.id;
  const load_outcome& outcome = finished.outcome;
  if (!outcome)
    return cache_store::fill(id, {.failure = load_failure{id, outcome.error(), outcome.message()}});
  return cache_store::fill(id, record::of(outcome->value, id, outcome->expiry, settings_));
}

void single_flight::begin_fill(finished_load finished) {
  const auto next = std::make_shared<finished_load>(std::move(finished));
  const load& ended = next->ended;
  if (!next->is_late && ended.kind == load_kind::locked) {
    key_fetch& fetch = fetches_.at(ended.key);
    fetch.attempt.awaited = step::fill;
    fetch.attempt.filled = next;
    fetch.attempt.filled_run_time = now_ - ended.called_at.value_or(now_);
    // Callers normally get the outcome once the owner has stored it. This loop shortens that wait
    // for the callers that have already used half of their timeout:
    // - If the outcome is recent enough (see is_recent_for()), the caller gets it now.
    // - Otherwise the caller waits for the owner for at most half of its remaining time.
    for (waiting_caller& each : fetch.callers) {
      if (each.fallback_at != forever) continue;
      each.fallback_at =
          is_recent_for(ended.began, each) ? now_ : now_ + (each.deadline - now_) / 2;
      fetch.check_callers_at = std::min(fetch.check_callers_at, each.fallback_at);
    }
    set_alarm(fetch);
  }
  const fill_queue::admission admitted = fills_.push(next, now_);
  if (admitted == fill_queue::admission::send_now) {
    send_fill(next);
  } else if (admitted == fill_queue::admission::rejected) {
    // Too many loaded values are already queued for sending to their owners. To bound our memory,
    // we give this value only to our own callers, and release the lock without storing the value.
    release_lock(ended);
    on_filled(*next, fill_status::lock_lost, {}, now_);
  }
}

void single_flight::send_fill(const finished_ptr& finished) {
  output_.submit(lock_request(finished->ended.key, fill_request(*finished)),
                 [this, finished, requested_at = now_](const result<std::string>& response) {
                   fills_.acknowledge(*finished);
                   fill_status status = fill_status::no_response;
                   if (response)
                     status = response->empty() ? fill_status::lock_lost : fill_status::stored;
                   on_filled(*finished, status, record::decode(bytes_of(response), requested_at),
                             requested_at);
                 });
}

void single_flight::on_filled(finished_load& finished, fill_status status, const record& seen,
                              instant requested_at) {
  if (finished.is_late) return;
  const load& ended = finished.ended;
  if (status == fill_status::no_response)
    release_lock(ended, fills_.has_room_for_retry() ? fill_request(finished) : "");
  if (!finished.outcome) health_.back_off_after(ended, now_);
  if (ended.kind == load_kind::refresh) return static_cast<void>(refreshes_.erase(ended.key));
  key_fetch& fetch = fetches_.at(ended.key);
  if (finished.outcome) {
    // Unless the owner has stored the value, a set() or remove() may have come during the load.
    const instant current_at = status == fill_status::stored ? requested_at : ended.began;
    end_attempt(fetch, current_at, std::move(finished.outcome));
  } else if (seen.is_servable(requested_at)) {
    end_attempt(fetch, requested_at, seen.to_loaded());  // See `cache_options::stale_if_error`.
  } else {
    end_attempt(fetch, requested_at, std::move(finished.outcome));
  }
}

// Releases a load lock at the key's owner. If `body` is given, it is sent as the request, and also
// stores the load's outcome. The request waits even for an unresponsive owner, and after an error
// the release is retried until the lock expires, because other members wait for as long as the
// lock exists.
void single_flight::release_lock(const load& locked, std::string body) {
  const instant overdue_at = locked.began + settings_.load_timeout;
  if (now_ >= overdue_at) return;
  if (body.empty()) body = cache_store::fill(locked.id, {});
  shard_request request = lock_request(locked.key, std::move(body));
  request.timeout_ms = timeout_ms_of(overdue_at - now_);
  request.waits_for_deadline = true;
  const std::size_t size = request.body.size();
  fills_.begin_retry(size);
  output_.submit(std::move(request), [this, locked, size](const result<std::string>& response) {
    fills_.end_retry(size);
    if (!response && response.error() != errc::stopped)
      delayed_tasks_.emplace(now_ + release_retry_pause, [this, locked] { release_lock(locked); });
  });
}

// Gives up a load, because it has exceeded `load_timeout` or because the cache is stopping. Callers
// that still wait get a new attempt.
//
// A timed-out load normally leaves its lock at the owner, so that a late value can still be stored.
// But if the key has an old result, which includes every refresh, we report a failure to the owner
// instead. That report lets the owner serve the old result beyond its expiry.
void single_flight::abandon(load overdue) {
  // A load that has only waited for a free loader says nothing about the loader.
  const bool has_failed = overdue.called_at && !stopped_;
  if (has_failed) {
    output_.count_failed_load();
    health_.record_timeout();
  }
  if (!overdue.has_lock()) return on_fallback_dropped(overdue);
  if (!stopped_ && (overdue.kind == load_kind::refresh || fetches_.at(overdue.key).attempt.stale))
    return begin_fill({std::move(overdue),
                       failure(errc::timed_out, "the loader did not finish within load_timeout")});
  if (stopped_) release_lock(overdue);
  if (has_failed) health_.back_off_after(overdue, now_);
  if (overdue.kind == load_kind::refresh) return static_cast<void>(refreshes_.erase(overdue.key));
  retry_or_erase(fetches_.at(overdue.key));
}

void single_flight::end_attempt(key_fetch& fetch, instant current_at, load_outcome outcome,
                                bool is_hit) {
  complete_callers(fetch, current_at, std::move(outcome), is_hit);
  retry_or_erase(fetch);
}

void single_flight::retry_or_erase(key_fetch& fetch) {
  fetch.is_prefetch = false;
  if (!fetch.callers.empty()) return begin_attempt(fetch);
  if (fetch.alarm) alarms_.erase(*fetch.alarm);
  fetches_.erase(fetches_.find(*fetch.key));
}

// Completes and removes the callers for which the outcome is recent enough, given that it was up to
// date at `current_at`.
void single_flight::complete_callers(key_fetch& fetch, instant current_at, load_outcome outcome,
                                     bool is_hit) {
  const bool failed = !outcome;
  const auto may_use = [&](const waiting_caller& each) { return is_recent_for(current_at, each); };
  auto left = std::ranges::count_if(fetch.callers, may_use);
  std::erase_if(fetch.callers, [&](const waiting_caller& each) {
    if (!may_use(each)) return false;
    const bool is_last = --left == 0;
    if (failed && may_get_stale(fetch, each)) {
      output_.complete_get(each.id, to_get_result(fetch.attempt.stale->found), false);
    } else {
      output_.complete_get(each.id, to_get_result(is_last ? std::move(outcome) : outcome), is_hit);
    }
    return true;
  });
}

void single_flight::store_near_entry(const std::string& key, const loaded_value& found,
                                     load_id version, instant until) {
  record copy = record::of(found.value, version, milliseconds{0}, settings_);
  if (until <= now_ && copy.value.size() < min_revalidated_size) return;
  copy.refresh_at = copy.served_until = copy.stale_until = until;
  output_.store_near_entry(key, copy);
}

void single_flight::set_alarm(key_fetch& fetch) {
  const instant at = std::min(fetch.check_callers_at, fetch.next_poll_at);
  if (fetch.alarm && (*fetch.alarm)->first == at) return;
  if (const auto earlier = std::exchange(fetch.alarm, std::nullopt)) alarms_.erase(*earlier);
  if (at != forever) fetch.alarm = alarms_.emplace_hint(alarms_.end(), at, &fetch);
}

// A fallback load helps if another member is slow. But if one of our own loads has already run for
// longer than the caller has left, the database is probably slow. Another query would then finish
// too late, and such queries from all members would keep the database overloaded.
bool single_flight::is_fallback_useful(const key_fetch& fetch,
                                       const waiting_caller& waiting) const {
  const bool is_loading =
      fetch.attempt.awaited == step::locked_load || has_fallback_load(fetch, waiting);
  const duration run_time = std::max(loads_.longest_run_time(now_), fetch.attempt.filled_run_time);
  return !is_loading && loads_.size() < max_fetches_ && run_time <= waiting.deadline - now_;
}

result<std::string> single_flight::timeout_error(const waiting_caller& waiting) const {
  std::string message = "timed out waiting for the key to be loaded";
  // In this case, a longer timeout for get() would not help a slow load.
  if (waiting.deadline - waiting.began >= settings_.load_timeout) {
    message += "; a load must finish within load_timeout, which is " +
               std::to_string(settings_.load_timeout.count()) + " ms";
  }
  return failure(errc::timed_out, std::move(message));
}

void single_flight::on_caller_deadlines(key_fetch& fetch) {
  const auto is_fallback_due = [&](const waiting_caller& each) { return now_ >= each.fallback_at; };
  if (fetch.attempt.awaited == step::fill && std::ranges::any_of(fetch.callers, is_fallback_due))
    complete_callers(fetch, fetch.attempt.filled->ended.began, fetch.attempt.filled->outcome);
  std::erase_if(fetch.callers, [&](const waiting_caller& each) {
    if (now_ < each.deadline) return false;
    output_.complete_get(each.id,
                         may_get_stale(fetch, each) ? to_get_result(fetch.attempt.stale->found)
                                                    : timeout_error(each),
                         false);
    return true;
  });

  instant next = forever;
  for (waiting_caller& each : fetch.callers) {
    if (is_fallback_due(each)) {
      each.fallback_at = forever;
      fills_.keep_loading_until(each.deadline);
      loads_.flush_batch(fetch.batch);
      if (is_fallback_useful(fetch, each)) begin_fallback_load(fetch);
    }
    next = std::min({next, each.fallback_at, each.deadline});
  }
  fetch.check_callers_at = std::max(next, now_ + deadline_resolution);
}

void single_flight::on_alarm(key_fetch& fetch) {
  if (now_ >= fetch.check_callers_at) on_caller_deadlines(fetch);
  if (now_ >= fetch.next_poll_at) {
    fetch.next_poll_at = forever;
    queue_lookup(fetch);
  }
  set_alarm(fetch);
}

void single_flight::stop() {
  stopped_ = true;
  for (auto& [key, each] : fetches_) {
    for (const waiting_caller& waiting : std::exchange(each.callers, {}))
      output_.complete_get(waiting.id, failure(errc::stopped, "the cache was destroyed"), false);
  }
}

void single_flight::abandon_loads() {
  while (std::optional<load> running = loads_.take_overdue(forever))
    abandon(*std::move(running));
}

void single_flight::advance() {
  // The callers come first. Between two attempts, a fetch would seem to wait for another member,
  // and would begin a fallback load, whose value isn't cached.
  while (!alarms_.empty() && alarms_.begin()->first <= now_)
    on_alarm(*alarms_.begin()->second);
  while (std::optional<load> overdue = loads_.take_overdue(now_))
    abandon(*std::move(overdue));
  while (!delayed_tasks_.empty() && delayed_tasks_.begin()->first <= now_)
    delayed_tasks_.extract(delayed_tasks_.begin()).mapped()();
  send_lookups();
  while (const finished_ptr next = fills_.pop_sendable())
    send_fill(next);
  const bool may_call = !stopped_ && !fills_.pauses_loader(now_);
  while (std::optional<loader_call> next = loads_.begin_call(now_, may_call)) {
    std::erase_if(next->loads, [this](const load& each) { return drop_if_unwanted(each); });
    next->loads.empty() ? loads_.end_call(next->id) : output_.call_loader(*std::move(next));
  }
}

instant single_flight::next_deadline() const {
  instant next = stopped_ ? forever : loads_.next_deadline();
  if (!alarms_.empty()) next = std::min(next, alarms_.begin()->first);
  if (!delayed_tasks_.empty()) next = std::min(next, delayed_tasks_.begin()->first);
  return next;
}

}  // namespace lifering::cache_detail
