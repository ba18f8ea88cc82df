#include "cache/loading/flights.hpp"

#include <algorithm>

#include "cache/loading/cache_store.hpp"

namespace lifering::cache_detail {
namespace {

/// The pauses between the looks at another member's load double up to this.
constexpr duration pause_max = milliseconds{64};
/// Allows for the requests by which a waiting member takes a token.
constexpr duration yield_margin = milliseconds{10};
/// After a failed load, we leave each refresh to the other members for this long. Otherwise the
/// member with the most requests could keep all on an old value, although only its loader fails.
constexpr duration refresh_delay = milliseconds{250};
/// A load that fails only after this time has held up the members that were waiting for it.
constexpr duration slow_failure_min = milliseconds{500};
/// After so many such failures without a success, we take no more tokens.
constexpr unsigned slow_failures_max = 3;
/// Each look at a flight's deadlines goes through all its callers, so close ones share a look.
constexpr duration deadline_resolution = milliseconds{5};
constexpr duration return_pause = milliseconds{100};
/// A value is copied several times on its way to the owner, so only this much travels at once.
constexpr std::size_t fill_window = std::size_t{4} << 20;
/// Smaller values don't wait for the window, which one slow owner may have filled.
constexpr std::size_t windowed_size_min = 16 << 10;
/// While this much waits for the window, the loader is called only for impatient callers.
constexpr std::size_t unsent_bytes_max = std::size_t{32} << 20;

result<std::string> error_of(std::error_code code, std::string_view message) {
  return {{code, std::string(message)}, {}};
}

}  // namespace

void flights::get(const std::string& key, instant began, instant deadline, caller_id who,
                  batch_id with) {
  if (stopped_ || (flights_.size() >= flights_max_ && !flights_.contains(key))) {
    const auto refusal = stopped_ ? error_of(errc::stopped, "the cache is being destroyed")
                                  : error_of(errc::busy, "too many keys are being loaded");
    if (who != 0) out_.answer(who, refusal, false);
    return;
  }
  const auto [found, is_new] = flights_.try_emplace(key);
  flight& ours = found->second;
  ours.key = &found->first;
  ours.loads_anyway = ours.loads_anyway || who == 0;
  if (who != 0) {
    const instant patient_until = began + (deadline - began) / 2;
    ours.callers.push_back({began, deadline, patient_until, who});
    ours.next_caller_at = std::min(ours.next_caller_at, patient_until);
    set_alarm(ours);
    check_stale(ours);
  }
  if (!is_new) return;
  ours.batch = with;
  begin_attempt(ours);
}

void flights::cancel(const std::string& key, caller_id who) {
  flight* ours = find_or_null(flights_, key);
  if (ours && std::erase_if(ours->callers, [who](const caller& each) { return each.id == who; }))
    out_.answer(who, error_of(errc::canceled, "the call was canceled"), false);
}

// A flight that is loading doesn't look at the record. But a caller that joins it may get the stale
// answer only if that has not been removed meanwhile.
void flights::check_stale(flight& ours) {
  if (!ours.stale || ours.callers.empty() ||
      may_share(ours.stale->current_at, ours.callers.back()) ||
      std::exchange(ours.stale->is_being_checked, true)) {
    return;
  }
  out_.submit({.key = *ours.key, .body = cache_store::look_up(ours.seen_version)}, {},
              [this, key = *ours.key, asked = now_](const result<std::string>& response) {
                flight* waiting = find_or_null(flights_, key);
                if (waiting == nullptr || !waiting->stale) return;
                if (record::decode(response.value, asked).version != waiting->seen_version)
                  return waiting->stale.reset();
                waiting->stale->current_at = std::max(waiting->stale->current_at, asked);
                waiting->stale->is_being_checked = false;
                check_stale(*waiting);
              });
}

// A caller that began much later than an answer was current may have seen a set() or remove()
// complete in between.
bool flights::may_share(instant current_at, const caller& waiting) const {
  return waiting.began <= current_at + settings_.near_time;
}

bool flights::has_lone_load(const flight& ours, const caller& waiting) const {
  return ours.lone_load != 0 && may_share(ours.lone_load_began, waiting);
}

bool flights::may_get_stale(const flight& ours, const caller& waiting) const {
  return ours.stale && now_ < ours.stale->until && may_share(ours.stale->current_at, waiting);
}

void flights::hold_batch(batch_id id) {
  if (id != 0) ++batches_[id].undecided;
}

void flights::release_batch(batch_id id) {
  if (id != 0 && --batches_.at(id).undecided == 0) due_batches_.push_back(id);
}

// A batch is due when all its keys know whether they have to load, or when a caller can't wait.
void flights::call_for_batches() {
  for (const batch_id id : std::exchange(due_batches_, {})) {
    const auto found = batches_.find(id);
    if (found == batches_.end()) continue;
    if (!found->second.loads.empty()) loads_.call_for(std::exchange(found->second.loads, {}));
    if (found->second.undecided == 0) batches_.erase(found);
  }
}

void flights::begin_attempt(flight& ours) {
  static_cast<attempt&>(ours) = {.held = out_.near_version(*ours.key)};
  hold_batch(ours.batch);
  unsent_look_ups_.push_back(*ours.key);
}

// The responses to one call of submit_many() come together. So each owner gets a call of its own,
// and a slow one holds up no other.
void flights::send_look_ups() {
  const auto request_for = [this](const std::string& key) {
    return cache_store::look_up(flights_.at(key).held);
  };
  if (unsent_look_ups_.size() <= 1 || out_.session() == 0) {
    for (const std::string& key : unsent_look_ups_) {
      out_.submit({.key = key, .body = request_for(key)}, {},
                  [this, key, asked = now_](const result<std::string>& response) {
                    on_looked_up(key, response, asked);
                  });
    }
    return unsent_look_ups_.clear();
  }
  std::map<session_id, std::vector<std::string>> by_owner;
  for (std::string& key : std::exchange(unsent_look_ups_, {}))
    by_owner[out_.owner_of(key)].push_back(std::move(key));
  for (auto& each : by_owner) {
    read_list reads;
    reads.reserve(each.second.size());
    for (const std::string& key : each.second)
      reads.emplace_back(key, request_for(key));
    out_.submit_many(std::move(reads),
                     [this, keys = std::move(each.second), asked = now_](const auto& responses) {
                       for (std::size_t i = 0; i < keys.size(); ++i)
                         on_looked_up(keys[i], responses[i], asked);
                     });
  }
}

void flights::on_looked_up(const std::string& key, const result<std::string>& response,
                           instant asked) {
  flight& ours = flights_.at(key);
  const batch_id held = ours.has_waited ? 0 : ours.batch;
  response ? on_record(ours, record::decode(response.value, asked), asked) : go_on_alone(ours);
  release_batch(held);
}

// Takes the next step, given what the key's owner held at some time after `asked`.
void flights::on_record(flight& ours, const record& seen, instant asked) {
  const std::string& key = *ours.key;
  const bool has_new_version =
      ours.missed && seen.version != 0 && seen.version != ours.seen_version;
  const bool has_new_failure = ours.missed && seen.failure && seen.failure->id != ours.seen_failure;
  if (seen.is_servable(asked) || (has_new_version && seen.has_answer())) {
    std::optional<result<std::string>> outcome = answer_in(seen, ours);
    if (!outcome) {  // Our copy has been evicted meanwhile.
      ours.held = 0;
      if (!ours.has_waited) hold_batch(ours.batch);
      return unsent_look_ups_.push_back(key);
    }
    const session_id self = out_.session();
    if (seen.is_servable(asked) && (self == 0 || out_.owner_of(key) != self))
      keep_near(key, *outcome, seen.version, asked + settings_.near_time);
    if (seen.wants_refresh(asked)) refresh(key, ours.batch);
    return land(key, asked, *std::move(outcome), !ours.missed && ours.lone_load == 0);
  }
  if (has_new_version) return go_on_alone(ours);  // The value is too large to be stored.
  // If the database is down for all, the members must not wait for each other's failures in turn.
  if (has_new_failure && ++ours.failures == 2) return go_on_alone(ours);

  std::optional<result<std::string>> stale;
  if (seen.has_answer() && asked < seen.stale_until) stale = answer_in(seen, ours);
  ours.stale.reset();
  if (stale) ours.stale = {*std::move(stale), asked, seen.stale_until};
  ours.missed = true;
  ours.held = ours.seen_version = seen.version;
  ours.seen_failure = seen.failure ? seen.failure->id : 0;

  const bool waits = must_wait(ours, seen, asked);
  if (stopped_ || (ours.callers.empty() && (waits || !ours.loads_anyway)))
    return land(key, now_, {});
  if (waits) {
    // The callers of popular keys must not fill all places while another member's load hangs.
    const bool is_crowded = out_.waiting_callers() > flights_.size() + flights_max_ / 2;
    if (is_crowded && ours.lone_load == 0) load_alone(ours);
    // All keys with the same pause look at the same moments, so that they share their requests.
    ours.has_waited = true;
    ours.look_again_at = (now_ / ours.pause + 1) * ours.pause;
    ours.pause = std::min(2 * ours.pause, pause_max);
    return set_alarm(ours);
  }
  // While our loader hangs or times out, a token would only make others wait. But an old answer is
  // served only once the owner knows of a failure.
  if (slow_failures_ >= slow_failures_max && !ours.stale) return go_on_alone(ours);
  acquire(key, ours.held, seen.token ? seen.token->id : 0, false, ours.batch);
}

bool flights::must_wait(const flight& ours, const record& seen, instant asked) const {
  if (seen.is_loading(asked) && !out_.was_removed(seen.token->holder)) return true;
  const auto yielded = yielded_.find(seen.token ? seen.token->id : ours.seen_failure);
  if (yielded != yielded_.end() && now_ < yielded->second) return true;
  // With a token we would load a second time for the same callers.
  return ours.has_waited && std::ranges::all_of(ours.callers, [&](const caller& each) {
           return has_lone_load(ours, each);
         });
}

// Those who have waited for the load look again after a pause that is at most as long as it was.
void flights::yield_after(const load& failed) {
  yielded_[failed.id] = now_ + 2 * std::min(now_ - failed.began, pause_max) + yield_margin;
}

// Nothing if the owner has left the value out, and we don't have it after all.
std::optional<result<std::string>> flights::answer_in(const record& seen, flight& ours) {
  if (!seen.omits_value) return seen.to_result();
  if (ours.stale && ours.seen_version == seen.version)
    return std::exchange(ours.stale, std::nullopt).value().outcome;
  return out_.near_copy(*ours.key, seen.version);
}

void flights::refresh(const std::string& key, batch_id with) {
  if (stopped_ || refreshes_.size() >= flights_max_ || !refreshes_.insert(key).second) return;
  const auto begin = [=, this] {
    if (!stopped_) acquire(key, out_.near_version(key), 0, true, with);
  };
  if (!latest_load_failed_) return begin();
  delayed_.emplace(now_ + refresh_delay, begin);
}

void flights::acquire(const std::string& key, load_id held, load_id replaced, bool is_refresh,
                      batch_id with) {
  const load_token token{++last_id_, out_.session(), settings_.load_timeout};
  hold_batch(with);
  out_.submit(
      {.kind = operation::fill, .key = key, .body = cache_store::acquire(held, replaced, token)},
      {},
      [this, next = load{token.id, key, {}, true, is_refresh}, with,
       asked = now_](const result<std::string>& response) {
        on_acquired(next, with, response, asked);
        release_batch(with);
      });
}

void flights::on_acquired(load next, batch_id with, const result<std::string>& response,
                          instant asked) {
  const record seen = record::decode(response.value, asked);
  next.began = now_;
  if (seen.token && seen.token->id == next.id) {
    if (!next.is_refresh) flights_.at(next.key).awaits = step::token_load;
    return begin_load(next, with);
  }
  // Our request may yet arrive, even after a remove() of the key. So we give the token back
  // unused, and load the value only for ourselves.
  if (response.error == errc::timed_out) insist_on(next);
  if (next.is_refresh) return static_cast<void>(refreshes_.erase(next.key));
  flight& ours = flights_.at(next.key);
  // The record may also have had no room for the token.
  if (!response || !(seen.is_servable(asked) || seen.is_loading(asked))) return go_on_alone(ours);
  on_record(ours, seen, asked);
}

// The cluster has nothing more to offer to this attempt.
void flights::go_on_alone(flight& ours) {
  if (!ours.is_wanted()) return land(*ours.key, now_, {});
  ours.awaits = step::lone_load;
  if (ours.lone_load == 0) load_alone(ours);
}

void flights::load_alone(flight& ours) {
  ours.lone_load = ++last_id_;
  ours.lone_load_began = now_;
  begin_load({ours.lone_load, *ours.key, now_}, ours.batch);
}

void flights::begin_load(const load& next, batch_id with) {
  if (stopped_) return give_up(next);
  loads_.add(next);
  if (with == 0) return loads_.call_for({next.id});
  batches_[with].loads.push_back(next.id);
  if (batches_[with].undecided == 0) due_batches_.push_back(with);
}

// A load whose callers have gone while it waited for its turn would only hold up those who are
// still there.
bool flights::drop_if_unwanted(const load& queued) {
  if (queued.is_refresh) return false;
  if (queued.has_token) {
    if (flights_.at(queued.key).is_wanted()) return false;
    insist_on(queued);
    land(queued.key, now_, {});
  } else {
    const flight* ours =
        find_or_null(flights_, queued.key);  // It may have got its answer elsewhere.
    if (ours != nullptr && ours->is_wanted()) return false;
    on_loaded_alone(queued, now_, {});
  }
  loads_.take(queued.id);
  return true;
}

void flights::on_loaded(load ended, result<std::string> outcome,
                        std::optional<milliseconds> expiry) {
  const bool failed = is_failure(outcome);
  if (!loads_.take(ended.id)) {
    // The load was given up. Its value is still good if nobody has taken the token since.
    if (!failed && ended.has_token) fill({std::move(ended), std::move(outcome), expiry, true});
    return;
  }
  if (!failed) slow_failures_ = 0;
  if (failed && now_ >= ended.began + slow_failure_min) ++slow_failures_;
  latest_load_failed_ = failed;
  if (failed && stopped_) return give_up(std::move(ended));
  if (failed) out_.count_failed_load();
  if (ended.has_token) return fill({std::move(ended), std::move(outcome), expiry});
  if (!failed) {
    // Without the owner, near copies are all that limits the rate of loads.
    const duration lifetime = record::of(outcome, ended.id, expiry, settings_).served_until;
    keep_near(ended.key, outcome, ended.id,
              ended.began + std::min<duration>(lifetime, settings_.near_time));
  }
  on_loaded_alone(ended, ended.began, std::move(outcome));
}

// The flight may have got its answer elsewhere, and another one may have begun since.
void flights::on_loaded_alone(const load& ended, instant current_at, result<std::string> outcome) {
  flight* ours = find_or_null(flights_, ended.key);
  if (ours == nullptr) return;
  const bool is_latest = ours->lone_load == ended.id;
  if (is_latest) ours->lone_load = 0;
  if (!is_latest || ours->awaits != step::lone_load)
    return answer_callers(*ours, current_at, std::move(outcome));
  const bool failed = is_failure(outcome);
  land(ended.key, failed ? now_ : current_at, std::move(outcome));
}

std::string flights::fill_request(const finished_load& finished) const {
  const auto& [ended, outcome, expiry, is_late] = finished;
  if (!is_failure(outcome))
    return cache_store::fill(ended.id, record::of(outcome, ended.id, expiry, settings_));
  return cache_store::fill(ended.id,
                           {.failure = load_failure{ended.id, outcome.error, outcome.message}});
}

void flights::fill(finished_load finished) {
  const auto next = std::make_shared<finished_load>(std::move(finished));
  const load& ended = next->ended;
  if (!next->is_late && !ended.is_refresh) {
    flight& ours = flights_.at(ended.key);
    ours.awaits = step::fill;
    ours.filled = next;
    // Those whose patience has ended during the load get its outcome now, if they may. The others
    // give the fill half of the time that they have left.
    for (caller& each : ours.callers) {
      if (each.patient_until != forever) continue;
      each.patient_until = may_share(ended.began, each) ? now_ : now_ + (each.deadline - now_) / 2;
      ours.next_caller_at = std::min(ours.next_caller_at, each.patient_until);
    }
    set_alarm(ours);
  }
  const std::size_t size = next->outcome.value.size();
  if (size < windowed_size_min) return send_fill(next);
  if (unsent_bytes_ >= unsent_bytes_max && now_ < hurry_until_) {
    // The loader is being called although there is no room, so this value is not stored.
    insist_on(ended);
    return on_filled(*next, now_, {});
  }
  unsent_bytes_ += size;
  unsent_fills_.push_back(next);
}

void flights::send_fill(const finished_ptr& finished) {
  const std::size_t size = finished->outcome.value.size();
  filling_bytes_ += size;
  out_.submit(
      {.kind = operation::fill, .key = finished->ended.key, .body = fill_request(*finished)}, {},
      [this, finished, size, asked = now_](const result<std::string>& response) {
        filling_bytes_ -= size;
        on_filled(*finished, asked, response);
      });
}

// Callers that began during the load get its value only if the token was still there afterwards.
void flights::on_filled(finished_load& finished, instant asked,
                        const result<std::string>& response) {
  if (finished.is_late) return;
  const load& ended = finished.ended;
  if (!response) insist_on(ended, insisting_bytes_ < fill_window ? fill_request(finished) : "");
  if (is_failure(finished.outcome)) yield_after(ended);
  if (ended.is_refresh) return static_cast<void>(refreshes_.erase(ended.key));
  if (!is_failure(finished.outcome))
    return land(ended.key, response.value.empty() ? ended.began : asked,
                std::move(finished.outcome));
  const record stale = record::decode(response.value, asked);
  land(ended.key, asked,
       stale.is_servable(asked) ? stale.to_result() : std::move(finished.outcome));
}

// Sends a fill that waits for a silent owner, since other members would otherwise wait until the
// token is overdue. An empty body only returns the token, and so does each repetition.
void flights::insist_on(const load& locked, std::string body) {
  const instant overdue_at = locked.began + settings_.load_timeout;
  if (now_ >= overdue_at) return;
  if (body.empty()) body = cache_store::fill(locked.id, {});
  const std::size_t size = body.size();
  insisting_bytes_ += size;
  out_.submit({.kind = operation::fill,
               .key = locked.key,
               .body = std::move(body),
               .waits_for_deadline = true},
              std::chrono::ceil<milliseconds>(overdue_at - now_),
              [=, this](const result<std::string>& response) {
                insisting_bytes_ -= size;
                if (!response && response.error != errc::stopped)
                  delayed_.emplace(now_ + return_pause, [=, this] { insist_on(locked); });
              });
}

// For those who still wait, the flight begins again. Unless we are stopping, the token is overdue,
// and stays for the sake of a late value. But an old answer is served only once the owner knows of
// a failure.
void flights::give_up(load overdue) {
  if (!stopped_) out_.count_failed_load();
  ++slow_failures_;
  latest_load_failed_ = true;
  if (!overdue.has_token) return on_loaded_alone(overdue, -forever, {});
  if (!stopped_ && (overdue.is_refresh || flights_.at(overdue.key).stale))
    return fill(
        {std::move(overdue), error_of(errc::timed_out, "the load has exceeded load_timeout"), {}});
  if (stopped_) insist_on(overdue);
  yield_after(overdue);
  if (overdue.is_refresh) return static_cast<void>(refreshes_.erase(overdue.key));
  land(overdue.key, -forever, {});
}

// Ends an attempt with an outcome that was current at that time.
void flights::land(const std::string& key, instant current_at, result<std::string> outcome,
                   bool is_hit) {
  const auto found = flights_.find(key);
  flight& ours = found->second;
  answer_callers(ours, current_at, std::move(outcome), is_hit);
  ours.loads_anyway = false;
  if (!ours.callers.empty()) return begin_attempt(ours);
  if (ours.alarm) alarms_.erase(*ours.alarm);
  flights_.erase(found);
}

// Answers those who may share an outcome that was current at that time.
void flights::answer_callers(flight& ours, instant current_at, result<std::string> outcome,
                             bool is_hit) {
  const bool failed = is_failure(outcome);
  const auto shares = [&](const caller& each) { return may_share(current_at, each); };
  auto left = std::ranges::count_if(ours.callers, shares);
  std::erase_if(ours.callers, [&](const caller& each) {
    if (!shares(each)) return false;
    const bool is_last = --left == 0;
    if (failed && may_get_stale(ours, each)) {
      out_.answer(each.id, ours.stale->outcome, false);
    } else {
      out_.answer(each.id, is_last ? std::move(outcome) : result<std::string>(outcome), is_hit);
    }
    return true;
  });
}

void flights::keep_near(const std::string& key, const result<std::string>& outcome, load_id version,
                        instant until) {
  if (until <= now_ && outcome.value.size() < revalidated_size_min) return;
  record copy = record::of(outcome, version, milliseconds{0}, settings_);
  copy.refresh_at = copy.served_until = copy.stale_until = until;
  out_.keep_near(key, copy);
}

void flights::set_alarm(flight& ours) {
  const instant at = std::min(ours.next_caller_at, ours.look_again_at);
  if (ours.alarm && (*ours.alarm)->first == at) return;
  if (const auto earlier = std::exchange(ours.alarm, std::nullopt)) alarms_.erase(*earlier);
  if (at != forever) ours.alarm = alarms_.emplace_hint(alarms_.end(), at, &ours);
}

void flights::check_callers(flight& ours) {
  const auto is_impatient = [&](const caller& each) { return now_ >= each.patient_until; };
  if (ours.awaits == step::fill && std::ranges::any_of(ours.callers, is_impatient))
    answer_callers(ours, ours.filled->ended.began, ours.filled->outcome);
  std::erase_if(ours.callers, [&](const caller& each) {
    if (now_ < each.deadline) return false;
    out_.answer(each.id,
                may_get_stale(ours, each)
                    ? ours.stale->outcome
                    : error_of(errc::timed_out, "the key was not loaded before the timeout"),
                false);
    return true;
  });

  instant next = forever;
  for (caller& each : ours.callers) {
    if (is_impatient(each)) {
      each.patient_until = forever;
      hurry_until_ = std::max(hurry_until_, each.deadline);
      if (ours.batch != 0) due_batches_.push_back(ours.batch);
      // A second load would be no quicker than the one that we are running with the token.
      if (ours.awaits != step::token_load && !has_lone_load(ours, each) &&
          loads_.size() < flights_max_)
        load_alone(ours);
    }
    next = std::min({next, each.patient_until, each.deadline});
  }
  ours.next_caller_at = std::max(next, now_ + deadline_resolution);
}

void flights::wake(flight& ours) {
  if (now_ >= ours.next_caller_at) check_callers(ours);
  if (now_ >= ours.look_again_at) {
    ours.look_again_at = forever;
    unsent_look_ups_.push_back(*ours.key);
  }
  set_alarm(ours);
}

void flights::stop() {
  stopped_ = true;
  for (auto& [key, each] : flights_) {
    for (const caller& waiting : std::exchange(each.callers, {}))
      out_.answer(waiting.id, error_of(errc::stopped, "the cache was destroyed"), false);
  }
}

void flights::abandon_loads() {
  while (std::optional<load> running = loads_.take_overdue(forever))
    give_up(*std::move(running));
}

void flights::advance() {
  while (std::optional<load> overdue = loads_.take_overdue(now_))
    give_up(*std::move(overdue));
  while (!alarms_.empty() && alarms_.begin()->first <= now_)
    wake(*alarms_.begin()->second);
  while (!yielded_.empty() && yielded_.begin()->second <= now_)
    yielded_.erase(yielded_.begin());
  while (!delayed_.empty() && delayed_.begin()->first <= now_)
    delayed_.extract(delayed_.begin()).mapped()();
  send_look_ups();
  call_for_batches();
  for (; !unsent_fills_.empty() && filling_bytes_ < fill_window; unsent_fills_.pop_front()) {
    unsent_bytes_ -= unsent_fills_.front()->outcome.value.size();
    send_fill(unsent_fills_.front());
  }
  const bool may_call = !stopped_ && (unsent_bytes_ < unsent_bytes_max || now_ < hurry_until_);
  while (std::optional<loader_call> next = loads_.begin_call(now_, may_call)) {
    std::erase_if(next->loads, [this](const load& each) { return drop_if_unwanted(each); });
    next->loads.empty() ? loads_.end_call(next->id) : out_.call_loader(*std::move(next));
  }
}

instant flights::next_deadline() const {
  instant next = stopped_ ? forever : loads_.next_deadline();
  if (!alarms_.empty()) next = std::min(next, alarms_.begin()->first);
  if (!delayed_.empty()) next = std::min(next, delayed_.begin()->first);
  return next;
}

}  // namespace lifering::cache_detail
