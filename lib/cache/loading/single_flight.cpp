#include "cache/loading/single_flight.hpp"

#include "cache/loading/cache_store.hpp"

namespace lifering::cache_detail {
namespace {

/// The interval at which we poll for another member's load doubles up to this.
constexpr duration poll_interval_max = milliseconds{64};
/// The time that a waiting member needs for the requests by which it takes a load lock.
constexpr duration backoff_margin = milliseconds{10};
/// After a failed load, we leave each refresh to the other members for this long. Otherwise the
/// member with the most requests could keep all on an old value, although only its loader fails.
constexpr duration refresh_delay = milliseconds{250};
/// A load that fails only after this time has held up the members that were waiting for it.
constexpr duration slow_failure_min = milliseconds{500};
/// After this many slow failures without a success, we take no more load locks.
constexpr unsigned slow_failures_max = 3;
/// Checking a fetch's deadlines visits all its callers, so deadlines that are this close share one
/// check.
constexpr duration deadline_resolution = milliseconds{5};
/// The pause before a failed release of a load lock is repeated.
constexpr duration release_retry_pause = milliseconds{100};
/// A value is copied several times on its way to the owner, so only this many bytes of fills are in
/// progress at once.
constexpr std::size_t fill_window = std::size_t{4} << 20;
/// Smaller values bypass `fill_window`, which one slow owner may have filled.
constexpr std::size_t windowed_size_min = 16 << 10;
/// While this many bytes wait for `fill_window`, the loader is called only if a caller has reached
/// its fallback time.
constexpr std::size_t unsent_bytes_max = std::size_t{32} << 20;

shard_request as_fill(const std::string& key, std::string body) {
  return {.kind = operation::fill, .key = key, .body = std::move(body)};
}

result<std::string> error_of(std::error_code code, std::string_view message) {
  return {{code, std::string(message)}, {}};
}

}  // namespace

void single_flight::get(const std::string& key, instant began, instant deadline, caller_id caller,
                        batch_id batch) {
  if (stopped_ || (fetches_.size() >= fetches_max_ && !fetches_.contains(key))) {
    const auto refusal = stopped_ ? error_of(errc::stopped, "the cache is being destroyed")
                                  : error_of(errc::busy, "too many keys are being loaded");
    if (caller != 0) output_.answer(caller, refusal, false);
    return;
  }
  const auto [found, is_new] = fetches_.try_emplace(key);
  key_fetch& fetch = found->second;
  fetch.key = &found->first;
  fetch.is_prefetch = fetch.is_prefetch || caller == 0;
  if (caller != 0) {
    const instant fallback_at = began + (deadline - began) / 2;
    fetch.callers.push_back({began, deadline, fallback_at, caller});
    fetch.next_caller_at = std::min(fetch.next_caller_at, fallback_at);
    set_alarm(fetch);
    check_stale(fetch);
  }
  if (!is_new) return;
  fetch.batch = batch;
  begin_attempt(fetch);
}

void single_flight::cancel(const std::string& key, caller_id caller) {
  key_fetch* fetch = find_or_null(fetches_, key);
  const auto is_canceled = [caller](const waiting_caller& each) { return each.id == caller; };
  if (fetch != nullptr && std::erase_if(fetch->callers, is_canceled) != 0)
    output_.answer(caller, error_of(errc::canceled, "the call was canceled"), false);
}

// A fetch that is loading doesn't poll the record. But a caller that joins the fetch may get the
// stale answer only if that has not been removed meanwhile, so this asks the owner again.
void single_flight::check_stale(key_fetch& fetch) {
  if (!fetch.stale || fetch.callers.empty() ||
      is_recent_for(fetch.stale->current_at, fetch.callers.back()) ||
      std::exchange(fetch.stale->is_being_checked, true)) {
    return;
  }
  const auto then = [this, key = *fetch.key, asked_at = now_](const result<std::string>& response) {
    key_fetch* waiting = find_or_null(fetches_, key);
    if (waiting == nullptr || !waiting->stale) return;
    if (record::decode(response.value, asked_at).version != waiting->seen_version)
      return waiting->stale.reset();
    waiting->stale->current_at = std::max(waiting->stale->current_at, asked_at);
    waiting->stale->is_being_checked = false;
    check_stale(*waiting);
  };
  output_.submit({.key = *fetch.key, .body = cache_store::lookup(fetch.seen_version)}, then);
}

// Whether a caller may get an answer that was current at that time. A caller that began much later
// may have seen a set() or remove() complete in between.
bool single_flight::is_recent_for(instant current_at, const waiting_caller& waiting) const {
  return waiting.began <= current_at + settings_.near_time;
}

bool single_flight::has_fallback_load(const key_fetch& fetch, const waiting_caller& waiting) const {
  return fetch.fallback_load != 0 && is_recent_for(fetch.fallback_began, waiting);
}

bool single_flight::may_get_stale(const key_fetch& fetch, const waiting_caller& waiting) const {
  return fetch.stale && now_ < fetch.stale->until &&
         is_recent_for(fetch.stale->current_at, waiting);
}

void single_flight::hold_batch(batch_id id) {
  if (id != 0) ++batches_[id].pending_requests;
}

void single_flight::release_batch(batch_id id) {
  if (id != 0 && --batches_.at(id).pending_requests == 0) due_batches_.push_back(id);
}

// Calls the loader for the batches that are due. A batch is due when all its keys know whether they
// must be loaded, or when a caller can't wait any longer.
void single_flight::call_for_batches() {
  for (const batch_id id : std::exchange(due_batches_, {})) {
    load_batch& due = batches_[id];
    if (!due.loads.empty()) loads_.call_for(std::exchange(due.loads, {}));
    if (due.pending_requests == 0) batches_.erase(id);
  }
}

void single_flight::begin_attempt(key_fetch& fetch) {
  static_cast<attempt&>(fetch) = {.known_version = output_.near_version(*fetch.key)};
  hold_batch(fetch.batch);
  unsent_lookups_.push_back(*fetch.key);
}

// The responses to one call of submit_many() arrive together. So each owner gets a call of its own,
// and a slow owner delays no other.
void single_flight::send_lookups() {
  const auto request_for = [this](const std::string& key) {
    return cache_store::lookup(fetches_.at(key).known_version);
  };
  if (unsent_lookups_.size() <= 1 || output_.own_id() == 0) {
    for (const std::string& key : unsent_lookups_) {
      output_.submit({.key = key, .body = request_for(key)},
                     [this, key, asked_at = now_](const result<std::string>& response) {
                       on_looked_up(key, response, asked_at);
                     });
    }
    return unsent_lookups_.clear();
  }
  std::map<node_id, std::vector<std::string>> by_owner;
  for (std::string& key : std::exchange(unsent_lookups_, {}))
    by_owner[output_.owner_of(key)].push_back(std::move(key));
  for (auto& each : by_owner) {
    read_list reads;
    reads.reserve(each.second.size());
    for (const std::string& key : each.second)
      reads.emplace_back(key, request_for(key));
    output_.submit_many(std::move(reads), [this, keys = std::move(each.second),
                                           asked_at = now_](const auto& responses) {
      for (std::size_t i = 0; i < keys.size(); ++i)
        on_looked_up(keys[i], responses[i], asked_at);
    });
  }
}

void single_flight::on_looked_up(const std::string& key, const result<std::string>& response,
                                 instant asked_at) {
  key_fetch& fetch = fetches_.at(key);
  const batch_id held_batch = fetch.has_waited ? 0 : fetch.batch;
  response ? on_record(fetch, record::decode(response.value, asked_at), asked_at)
           : fall_back(fetch);
  release_batch(held_batch);
}

// Takes the fetch's next step, given the record that the key's owner had at some time after
// `asked_at`.
void single_flight::on_record(key_fetch& fetch, const record& seen, instant asked_at) {
  const std::string& key = *fetch.key;
  const bool missed = fetch.missed;
  const bool has_new_version = missed && seen.version != 0 && seen.version != fetch.seen_version;
  const bool has_new_failure = missed && seen.failure && seen.failure->id != fetch.seen_failure;
  if (seen.is_servable(asked_at) || (has_new_version && seen.has_answer())) {
    std::optional<result<std::string>> outcome = answer_from(seen, fetch);
    if (!outcome) {  // Our near cache entry has been evicted meanwhile.
      fetch.known_version = 0;
      if (!fetch.has_waited) hold_batch(fetch.batch);
      return unsent_lookups_.push_back(key);
    }
    const node_id self = output_.own_id();
    if (seen.is_servable(asked_at) && (self == 0 || output_.owner_of(key) != self))
      store_near_entry(key, *outcome, seen.version, asked_at + settings_.near_time);
    if (seen.wants_refresh(asked_at)) refresh(key, fetch.batch);
    return end_attempt(key, asked_at, *std::move(outcome), !missed && fetch.fallback_load == 0);
  }
  if (has_new_version) return fall_back(fetch);  // The value is too large to be stored.
  // If the database is down for all, the members must not wait for each other's failures in turn.
  if (has_new_failure && ++fetch.seen_failures == 2) return fall_back(fetch);

  std::optional<result<std::string>> stale;
  if (seen.has_answer() && asked_at < seen.stale_until) stale = answer_from(seen, fetch);
  fetch.stale.reset();
  if (stale) fetch.stale = {*std::move(stale), asked_at, seen.stale_until};
  fetch.missed = true;
  fetch.known_version = fetch.seen_version = seen.version;
  fetch.seen_failure = seen.failure ? seen.failure->id : 0;

  const bool waits = must_wait(fetch, seen, asked_at);
  if (stopped_ || (fetch.callers.empty() && (waits || !fetch.is_prefetch)))
    return end_attempt(key, now_, {});
  if (waits) {
    // The callers of popular keys must not use up `requests_max` while another member's load hangs.
    const bool has_many_callers = output_.waiting_callers() > fetches_.size() + fetches_max_ / 2;
    if (has_many_callers && fetch.fallback_load == 0) begin_fallback_load(fetch);
    // All keys with the same interval are polled at the same moments, so that they share their
    // requests.
    fetch.has_waited = true;
    fetch.next_poll_at = (now_ / fetch.poll_interval + 1) * fetch.poll_interval;
    fetch.poll_interval = std::min(2 * fetch.poll_interval, poll_interval_max);
    return set_alarm(fetch);
  }
  // While our loader hangs or times out, holding the lock would only make other members wait. The
  // exception is a stale answer, which is served only after the owner has learned of a failure.
  if (slow_failures_ >= slow_failures_max && !fetch.stale) return fall_back(fetch);
  acquire(key, fetch.known_version, seen.lock ? seen.lock->id : 0, false, fetch.batch);
}

bool single_flight::must_wait(const key_fetch& fetch, const record& seen, instant asked_at) const {
  if (seen.is_loading(asked_at) && !output_.was_removed(seen.lock->holder)) return true;
  const auto backoff = backoff_until_.find(seen.lock ? seen.lock->id : fetch.seen_failure);
  if (backoff != backoff_until_.end() && now_ < backoff->second) return true;
  // If a fallback load already serves all callers, taking the lock would load a second time for
  // them.
  return fetch.has_waited && std::ranges::all_of(fetch.callers, [&](const waiting_caller& each) {
           return has_fallback_load(fetch, each);
         });
}

// Leaves the key's next load to the members that waited for ours. The back-off outlasts their poll
// interval, which is at most as long as our load took.
void single_flight::back_off_after(const load& failed) {
  backoff_until_[failed.id] =
      now_ + 2 * std::min(now_ - failed.began, poll_interval_max) + backoff_margin;
}

// Returns the record's answer. Returns nothing if the owner has left out a value that we no longer
// have.
std::optional<result<std::string>> single_flight::answer_from(const record& seen,
                                                              key_fetch& fetch) {
  if (!seen.omits_value) return seen.to_result();
  if (fetch.stale && fetch.seen_version == seen.version)
    return std::exchange(fetch.stale, std::nullopt).value().outcome;
  return output_.near_value(*fetch.key, seen.version);
}

void single_flight::refresh(const std::string& key, batch_id batch) {
  if (stopped_ || refreshes_.size() >= fetches_max_ || !refreshes_.insert(key).second) return;
  const auto begin = [=, this] {
    if (!stopped_) acquire(key, output_.near_version(key), 0, true, batch);
  };
  if (!latest_load_failed_) return begin();
  delayed_.emplace(now_ + refresh_delay, begin);
}

void single_flight::acquire(const std::string& key, load_id known_version, load_id replaced,
                            bool is_refresh, batch_id batch) {
  const load next{++last_id_, key, {}, true, is_refresh};
  const load_lock lock{next.id, output_.own_id(), settings_.load_timeout};
  hold_batch(batch);
  output_.submit(as_fill(key, cache_store::acquire(known_version, replaced, lock)),
                 [this, next, batch, asked_at = now_](const result<std::string>& response) {
                   on_acquired(next, batch, response, asked_at);
                   release_batch(batch);
                 });
}

void single_flight::on_acquired(load next, batch_id batch, const result<std::string>& response,
                                instant asked_at) {
  const record seen = record::decode(response.value, asked_at);
  next.began = now_;
  if (seen.lock && seen.lock->id == next.id) {
    if (!next.is_refresh) fetches_.at(next.key).awaited = step::locked_load;
    return begin_load(next, batch);
  }
  // Our request for the lock may yet arrive, even after a remove() of the key. So we release the
  // lock unused, and load the value only for our own callers.
  if (response.error == errc::timed_out) retry_fill(next);
  if (next.is_refresh) return static_cast<void>(refreshes_.erase(next.key));
  key_fetch& fetch = fetches_.at(next.key);
  // Fall back if the request failed, or if the owner's store had no room for the lock.
  if (!response || !(seen.is_servable(asked_at) || seen.is_loading(asked_at)))
    return fall_back(fetch);
  on_record(fetch, seen, asked_at);
}

// Ends the attempt's requests to the owner, and leaves the callers to a fallback load.
void single_flight::fall_back(key_fetch& fetch) {
  if (!fetch.is_wanted()) return end_attempt(*fetch.key, now_, {});
  fetch.awaited = step::fallback_load;
  if (fetch.fallback_load == 0) begin_fallback_load(fetch);
}

void single_flight::begin_fallback_load(key_fetch& fetch) {
  fetch.fallback_load = ++last_id_;
  fetch.fallback_began = now_;
  begin_load({fetch.fallback_load, *fetch.key, now_}, fetch.batch);
}

void single_flight::begin_load(const load& next, batch_id batch) {
  if (stopped_) return abandon(next);
  loads_.add(next);
  if (batch == 0) return loads_.call_for({next.id});
  batches_[batch].loads.push_back(next.id);
  if (batches_[batch].pending_requests == 0) due_batches_.push_back(batch);
}

// Drops a queued load whose callers have all gone, since it would only delay the loads of other
// callers. Returns whether it was dropped.
bool single_flight::drop_if_unwanted(const load& queued) {
  if (queued.is_refresh) return false;
  if (queued.has_lock) {
    if (fetches_.at(queued.key).is_wanted()) return false;
    retry_fill(queued);
    end_attempt(queued.key, now_, {});
  } else {
    // The fetch may have ended with another answer.
    const key_fetch* fetch = find_or_null(fetches_, queued.key);
    if (fetch != nullptr && fetch->is_wanted()) return false;
    on_fallback_loaded(queued, now_, {});
  }
  loads_.take(queued.id);
  return true;
}

void single_flight::on_loaded(load ended, result<std::string> outcome,
                              std::optional<milliseconds> expiry) {
  const bool failed = is_failure(outcome);
  if (!loads_.take(ended.id)) {
    // The load was abandoned. Its value is still good if no other member has taken the lock since.
    if (!failed && ended.has_lock) fill({std::move(ended), std::move(outcome), expiry, true});
    return;
  }
  if (!failed) slow_failures_ = 0;
  if (failed && now_ >= ended.began + slow_failure_min) ++slow_failures_;
  latest_load_failed_ = failed;
  if (failed && stopped_) return abandon(std::move(ended));
  if (failed) output_.count_failed_load();
  if (ended.has_lock) return fill({std::move(ended), std::move(outcome), expiry});
  if (!failed) {
    // Without the owner, only the near cache limits the rate of loads.
    const duration lifetime = record::of(outcome, ended.id, expiry, settings_).served_until;
    store_near_entry(ended.key, outcome, ended.id,
                     ended.began + std::min<duration>(lifetime, settings_.near_time));
  }
  on_fallback_loaded(ended, ended.began, std::move(outcome));
}

// Handles the end of a fallback load. Its fetch may have ended with another answer, and a new fetch
// of the key may have begun since.
void single_flight::on_fallback_loaded(const load& ended, instant current_at,
                                       result<std::string> outcome) {
  key_fetch* fetch = find_or_null(fetches_, ended.key);
  if (fetch == nullptr) return;
  const bool is_latest = fetch->fallback_load == ended.id;
  if (is_latest) fetch->fallback_load = 0;
  if (!is_latest || fetch->awaited != step::fallback_load)
    return answer_callers(*fetch, current_at, std::move(outcome));
  const bool failed = is_failure(outcome);
  end_attempt(ended.key, failed ? now_ : current_at, std::move(outcome));
}

std::string single_flight::fill_request(const finished_load& finished) const {
  const auto& [ended, outcome, expiry, is_late] = finished;
  const record failure{.failure = load_failure{ended.id, outcome.error, outcome.message}};
  return cache_store::fill(
      ended.id, is_failure(outcome) ? failure : record::of(outcome, ended.id, expiry, settings_));
}

void single_flight::fill(finished_load finished) {
  const auto next = std::make_shared<finished_load>(std::move(finished));
  const load& ended = next->ended;
  if (!next->is_late && !ended.is_refresh) {
    key_fetch& fetch = fetches_.at(ended.key);
    fetch.awaited = step::fill;
    fetch.filled = next;
    // Callers whose fallback time has passed during the load get its outcome now, if it is recent
    // enough for them. The others of them wait for the fill for half of their remaining time.
    for (waiting_caller& each : fetch.callers) {
      if (each.fallback_at != forever) continue;
      each.fallback_at =
          is_recent_for(ended.began, each) ? now_ : now_ + (each.deadline - now_) / 2;
      fetch.next_caller_at = std::min(fetch.next_caller_at, each.fallback_at);
    }
    set_alarm(fetch);
  }
  const std::size_t size = next->outcome.value.size();
  if (size < windowed_size_min) return send_fill(next);
  if (unsent_bytes_ >= unsent_bytes_max && now_ < urgent_until_) {
    // Urgent callers have made us load although the queue of fills is full, so this value is not
    // stored.
    retry_fill(ended);
    return on_filled(*next, now_, {});
  }
  unsent_bytes_ += size;
  unsent_fills_.push_back(next);
}

void single_flight::send_fill(const finished_ptr& finished) {
  const std::size_t size = finished->outcome.value.size();
  filling_bytes_ += size;
  output_.submit(as_fill(finished->ended.key, fill_request(*finished)),
                 [this, finished, size, asked_at = now_](const result<std::string>& response) {
                   filling_bytes_ -= size;
                   on_filled(*finished, asked_at, response);
                 });
}

// Callers that began during the load get its value only if the owner still had our lock when the
// fill arrived.
void single_flight::on_filled(finished_load& finished, instant asked_at,
                              const result<std::string>& response) {
  if (finished.is_late) return;
  const load& ended = finished.ended;
  if (!response) retry_fill(ended, retrying_bytes_ < fill_window ? fill_request(finished) : "");
  if (is_failure(finished.outcome)) back_off_after(ended);
  if (ended.is_refresh) return static_cast<void>(refreshes_.erase(ended.key));
  if (!is_failure(finished.outcome))
    return end_attempt(ended.key, response.value.empty() ? ended.began : asked_at,
                       std::move(finished.outcome));
  const record stale = record::decode(response.value, asked_at);
  end_attempt(ended.key, asked_at,
              stale.is_servable(asked_at) ? stale.to_result() : std::move(finished.outcome));
}

// Sends a fill that waits even for a silent owner, since other members would otherwise wait until
// the lock expires. With an empty body it only releases the lock. If it fails, that release is
// repeated.
void single_flight::retry_fill(const load& locked, std::string body) {
  const instant overdue_at = locked.began + settings_.load_timeout;
  if (now_ >= overdue_at) return;
  if (body.empty()) body = cache_store::fill(locked.id, {});
  shard_request request = as_fill(locked.key, std::move(body));
  request.timeout_ms = timeout_ms_of(overdue_at - now_);
  request.waits_for_deadline = true;
  const std::size_t size = request.body.size();
  retrying_bytes_ += size;
  output_.submit(std::move(request), [this, locked, size](const result<std::string>& response) {
    retrying_bytes_ -= size;
    if (!response && response.error != errc::stopped)
      delayed_.emplace(now_ + release_retry_pause, [this, locked] { retry_fill(locked); });
  });
}

// Abandons a load, and begins the fetch again for the callers that still wait. Unless we are
// stopping, the lock has expired, and it stays in the record so that a late value can be stored.
// The exception is a stale answer, which is served only after the owner has learned of a failure.
void single_flight::abandon(load overdue) {
  if (!stopped_) output_.count_failed_load();
  ++slow_failures_;
  latest_load_failed_ = true;
  if (!overdue.has_lock) return on_fallback_loaded(overdue, -forever, {});
  if (!stopped_ && (overdue.is_refresh || fetches_.at(overdue.key).stale))
    return fill(
        {std::move(overdue), error_of(errc::timed_out, "the load has exceeded load_timeout"), {}});
  if (stopped_) retry_fill(overdue);
  back_off_after(overdue);
  if (overdue.is_refresh) return static_cast<void>(refreshes_.erase(overdue.key));
  end_attempt(overdue.key, -forever, {});
}

// Ends an attempt with an outcome that was current at `current_at`. The fetch begins again for the
// callers that may not use that outcome.
void single_flight::end_attempt(const std::string& key, instant current_at,
                                result<std::string> outcome, bool is_hit) {
  const auto found = fetches_.find(key);
  key_fetch& fetch = found->second;
  answer_callers(fetch, current_at, std::move(outcome), is_hit);
  fetch.is_prefetch = false;
  if (!fetch.callers.empty()) return begin_attempt(fetch);
  if (fetch.alarm) alarms_.erase(*fetch.alarm);
  fetches_.erase(found);
}

// Answers the callers that may use an outcome which was current at `current_at`.
void single_flight::answer_callers(key_fetch& fetch, instant current_at,
                                   result<std::string> outcome, bool is_hit) {
  const bool failed = is_failure(outcome);
  const auto may_use = [&](const waiting_caller& each) { return is_recent_for(current_at, each); };
  auto left = std::ranges::count_if(fetch.callers, may_use);
  std::erase_if(fetch.callers, [&](const waiting_caller& each) {
    if (!may_use(each)) return false;
    const bool is_last = --left == 0;
    if (failed && may_get_stale(fetch, each)) {
      output_.answer(each.id, fetch.stale->outcome, false);
    } else {
      output_.answer(each.id, is_last ? std::move(outcome) : result<std::string>(outcome), is_hit);
    }
    return true;
  });
}

void single_flight::store_near_entry(const std::string& key, const result<std::string>& outcome,
                                     load_id version, instant until) {
  if (until <= now_ && outcome.value.size() < revalidated_size_min) return;
  record copy = record::of(outcome, version, milliseconds{0}, settings_);
  copy.refresh_at = copy.served_until = copy.stale_until = until;
  output_.store_near_entry(key, copy);
}

void single_flight::set_alarm(key_fetch& fetch) {
  const instant at = std::min(fetch.next_caller_at, fetch.next_poll_at);
  if (fetch.alarm && (*fetch.alarm)->first == at) return;
  if (const auto earlier = std::exchange(fetch.alarm, std::nullopt)) alarms_.erase(*earlier);
  if (at != forever) fetch.alarm = alarms_.emplace_hint(alarms_.end(), at, &fetch);
}

void single_flight::check_callers(key_fetch& fetch) {
  const auto is_fallback_due = [&](const waiting_caller& each) { return now_ >= each.fallback_at; };
  if (fetch.awaited == step::fill && std::ranges::any_of(fetch.callers, is_fallback_due))
    answer_callers(fetch, fetch.filled->ended.began, fetch.filled->outcome);
  std::erase_if(fetch.callers, [&](const waiting_caller& each) {
    if (now_ < each.deadline) return false;
    const auto timed_out = error_of(errc::timed_out, "the key was not loaded before the timeout");
    output_.answer(each.id, may_get_stale(fetch, each) ? fetch.stale->outcome : timed_out, false);
    return true;
  });

  instant next = forever;
  for (waiting_caller& each : fetch.callers) {
    if (is_fallback_due(each)) {
      each.fallback_at = forever;
      urgent_until_ = std::max(urgent_until_, each.deadline);
      if (fetch.batch != 0) due_batches_.push_back(fetch.batch);
      // A fallback load would be no quicker than the load that we are already running with the
      // lock.
      if (fetch.awaited != step::locked_load && !has_fallback_load(fetch, each) &&
          loads_.size() < fetches_max_)
        begin_fallback_load(fetch);
    }
    next = std::min({next, each.fallback_at, each.deadline});
  }
  fetch.next_caller_at = std::max(next, now_ + deadline_resolution);
}

void single_flight::wake(key_fetch& fetch) {
  if (now_ >= fetch.next_caller_at) check_callers(fetch);
  if (now_ >= fetch.next_poll_at) {
    fetch.next_poll_at = forever;
    unsent_lookups_.push_back(*fetch.key);
  }
  set_alarm(fetch);
}

void single_flight::stop() {
  stopped_ = true;
  for (auto& [key, each] : fetches_) {
    for (const waiting_caller& waiting : std::exchange(each.callers, {}))
      output_.answer(waiting.id, error_of(errc::stopped, "the cache was destroyed"), false);
  }
}

void single_flight::abandon_loads() {
  while (std::optional<load> running = loads_.take_overdue(forever))
    abandon(*std::move(running));
}

void single_flight::advance() {
  while (std::optional<load> overdue = loads_.take_overdue(now_))
    abandon(*std::move(overdue));
  while (!alarms_.empty() && alarms_.begin()->first <= now_)
    wake(*alarms_.begin()->second);
  while (!backoff_until_.empty() && backoff_until_.begin()->second <= now_)
    backoff_until_.erase(backoff_until_.begin());
  while (!delayed_.empty() && delayed_.begin()->first <= now_)
    delayed_.extract(delayed_.begin()).mapped()();
  send_lookups();
  call_for_batches();
  for (; !unsent_fills_.empty() && filling_bytes_ < fill_window; unsent_fills_.pop_front()) {
    unsent_bytes_ -= unsent_fills_.front()->outcome.value.size();
    send_fill(unsent_fills_.front());
  }
  const bool may_call = !stopped_ && (unsent_bytes_ < unsent_bytes_max || now_ < urgent_until_);
  while (std::optional<loader_call> next = loads_.begin_call(now_, may_call)) {
    std::erase_if(next->loads, [this](const load& each) { return drop_if_unwanted(each); });
    next->loads.empty() ? loads_.end_call(next->id) : output_.call_loader(*std::move(next));
  }
}

instant single_flight::next_deadline() const {
  instant next = stopped_ ? forever : loads_.next_deadline();
  if (!alarms_.empty()) next = std::min(next, alarms_.begin()->first);
  if (!delayed_.empty()) next = std::min(next, delayed_.begin()->first);
  return next;
}

}  // namespace lifering::cache_detail
