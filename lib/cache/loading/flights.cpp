#include "cache/loading/flights.hpp"

#include <algorithm>
#include <iterator>

#include "cache/loading/cache_store.hpp"

namespace lifering::cache_detail {
namespace {

constexpr duration pause_max = milliseconds{50};
/// Each look at a flight's deadlines goes through all its callers, so close ones share a look.
constexpr duration deadline_resolution = milliseconds{5};
constexpr duration return_pause = milliseconds{100};
/// A value is copied several times on its way to the owner, so only this much travels at once.
constexpr std::size_t fill_window = std::size_t{4} << 20;
/// Smaller values don't wait for the window, which one slow owner may have filled.
constexpr std::size_t windowed_size_min = 16 << 10;
/// While this much waits for the window, the loader is not called.
constexpr std::size_t unsent_bytes_max = std::size_t{32} << 20;

result<std::string> error_of(std::error_code code, std::string_view message) {
  return {{code, std::string(message)}, {}};
}

}  // namespace

void flights::get(const std::string& key, instant began, instant deadline, reply done,
                  batch_id with) {
  if (stopped_ || (flights_.size() >= flights_max_ && !flights_.contains(key))) {
    const auto refusal = stopped_ ? error_of(errc::stopped, "the cache is being destroyed")
                                  : error_of(errc::busy, "too many keys are being loaded");
    if (done) out_.answer(done, refusal, false);
    return;
  }
  const auto [found, is_new] = flights_.try_emplace(key);
  flight& ours = found->second;
  if (done) {
    ours.callers.push_back({began, deadline, std::move(done)});
    ours.first_deadline = std::min(ours.first_deadline, deadline);
    set_alarm(key, ours);
    check_stale(key, ours);
  }
  if (!is_new) return;
  ours.loads_anyway = ours.callers.empty();
  if (with != 0) ++batches_.at(ours.batch = with).undecided;
  ours.held = out_.near_version(key);
  look_up(key);
}

// A flight that is loading doesn't look at the record. But a caller that joins it may get the stale
// answer only if that has not been removed meanwhile.
void flights::check_stale(const std::string& key, flight& ours) {
  if (!ours.stale || ours.callers.empty() ||
      ours.callers.back().began <= ours.stale->current_at + settings_.near_time ||
      std::exchange(ours.stale->is_being_checked, true)) {
    return;
  }
  out_.submit({.key = key, .body = cache_store::look_up(ours.seen_version)}, {},
              [this, key, asked = now_](const result<std::string>& response) {
                const auto found = flights_.find(key);
                if (found == flights_.end() || !found->second.stale) return;
                flight& waiting = found->second;
                if (record::decode(response.value, asked).version != waiting.seen_version)
                  return waiting.stale.reset();
                waiting.stale->current_at = std::max(waiting.stale->current_at, asked);
                waiting.stale->is_being_checked = false;
                check_stale(key, waiting);
              });
}

bool flights::may_get_stale(const flight& ours, const caller& waiting) const {
  return ours.stale && now_ < ours.stale->until &&
         waiting.began <= ours.stale->current_at + settings_.near_time;
}

flights::batch_id flights::begin_batch() {
  return batches_.try_emplace(++last_id_).first->first;
}

// A flight leaves its batch when it knows whether it has to load. The last one calls the loader.
void flights::leave_batch(batch_id id, load_id with) {
  if (id == 0) return with == 0 ? void() : loads_.call_for({with});
  batch& gathered = batches_.at(id);
  if (with != 0) gathered.loads.push_back(with);
  if (--gathered.undecided != 0) return;
  if (!gathered.loads.empty()) loads_.call_for(std::move(gathered.loads));
  batches_.erase(id);
}

void flights::look_up(const std::string& key) {
  out_.submit({.key = key, .body = cache_store::look_up(flights_.at(key).held)}, {},
              [this, key, asked = now_](const result<std::string>& response) {
                if (response) return on_record(key, record::decode(response.value, asked), asked);
                const flight& ours = flights_.at(key);
                if (ours.callers.empty() && !ours.loads_anyway) return land(key, now_, {});
                begin_load(key, 0, false);
              });
}

// Takes the next step, given what the key's owner held at some time after `asked`.
void flights::on_record(const std::string& key, const record& seen, instant asked) {
  flight& ours = flights_.at(key);
  const bool has_new_version =
      ours.missed && seen.version != 0 && seen.version != ours.seen_version;
  const bool has_new_failure = ours.missed && seen.failure && seen.failure->id != ours.seen_failure;
  if (seen.is_servable(asked) || (has_new_version && seen.has_answer())) {
    std::optional<result<std::string>> outcome = answer_in(seen, key);
    if (!outcome) {  // Our copy has been evicted meanwhile.
      ours.held = 0;
      return look_up(key);
    }
    if (seen.is_servable(asked) && !out_.owns(key))
      keep_near(key, *outcome, seen.version, asked + settings_.near_time);
    if (seen.wants_refresh(asked)) refresh(key);
    return land(key, asked, *std::move(outcome));
  }
  if (has_new_failure) return land(key, now_, error_of(seen.failure->error, seen.failure->message));
  if (has_new_version) return begin_load(key, 0, false);  // The value is too large to be stored.

  std::optional<result<std::string>> stale;
  if (seen.has_answer() && asked < seen.stale_until) stale = answer_in(seen, key);
  ours.stale.reset();
  if (stale) ours.stale = {*std::move(stale), asked, seen.stale_until};
  ours.missed = true;
  ours.held = ours.seen_version = seen.version;
  ours.seen_failure = seen.failure ? seen.failure->id : 0;

  const bool must_wait = seen.is_loading(asked) && !out_.was_removed(seen.token->holder);
  if (stopped_ || (ours.callers.empty() && (must_wait || !ours.loads_anyway)))
    return land(key, now_, {});
  if (!must_wait) return acquire(key, ours.held, seen.token ? seen.token->id : 0, false);
  leave_batch(std::exchange(ours.batch, 0), 0);
  ours.look_again_at = now_ + std::exchange(ours.pause, std::min(2 * ours.pause, pause_max));
  set_alarm(key, ours);
}

// Nothing if the owner has left the value out, and we don't have it after all.
std::optional<result<std::string>> flights::answer_in(const record& seen, const std::string& key) {
  if (!seen.omits_value) return seen.to_result();
  flight& ours = flights_.at(key);
  if (ours.stale && ours.seen_version == seen.version)
    return std::exchange(ours.stale, std::nullopt).value().outcome;
  return out_.near_copy(key, seen.version);
}

void flights::refresh(const std::string& key) {
  if (stopped_ || refreshes_.size() >= flights_max_ || !refreshes_.insert(key).second) return;
  acquire(key, out_.near_version(key), 0, true);
}

// Unlike set(), this doesn't wait for a silent node: it is quicker to load without it.
void flights::acquire(const std::string& key, load_id held, load_id replaced, bool is_refresh) {
  const auto go_on_without_token = [this, key, is_refresh] {
    is_refresh ? static_cast<void>(refreshes_.erase(key)) : begin_load(key, 0, false);
  };
  if (!out_.may_take_token()) return go_on_without_token();
  const load_token token{++last_id_, out_.session(), settings_.load_timeout};
  out_.submit(
      {.kind = operation::fill, .key = key, .body = cache_store::acquire(held, replaced, token)},
      {}, [=, this, asked = now_](const result<std::string>& response) {
        const record seen = record::decode(response.value, asked);
        if (seen.token && seen.token->id == token.id) return begin_load(key, token.id, is_refresh);
        out_.token_settled();
        // Our request may yet arrive, even after a remove() of the key. So we give the token back
        // unused, and load the value only for ourselves.
        if (response.error == errc::timed_out)
          insist_on(key, token.id, {}, now_ + settings_.load_timeout);
        // The record may also have had no room for the token.
        if (!response || is_refresh || !(seen.is_servable(asked) || seen.is_loading(asked)))
          return go_on_without_token();
        on_record(key, seen, asked);
      });
}

// `token` is 0 for a load without one.
void flights::begin_load(const std::string& key, load_id token, bool is_refresh) {
  const load next{token != 0 ? token : ++last_id_, key, now_, token != 0, is_refresh};
  if (stopped_) return give_up(next);
  loads_.add(next);
  if (is_refresh) return loads_.call_for({next.id});
  flight& ours = flights_.at(key);
  ours.missed = true;
  leave_batch(std::exchange(ours.batch, 0), next.id);
}

void flights::on_loaded(load ended, result<std::string> outcome,
                        std::optional<milliseconds> expiry) {
  const bool failed = is_failure(outcome);
  if (!loads_.take(ended.id)) {
    // The load was given up. Its value is still good if nobody has taken the token since.
    if (!failed && ended.has_token)
      queue_fill({std::move(ended), std::move(outcome), expiry, true});
    return;
  }
  if (failed && stopped_) return give_up(std::move(ended));
  if (failed) out_.count_failed_load();
  if (ended.has_token) return queue_fill({std::move(ended), std::move(outcome), expiry});
  if (failed) return land(ended.key, now_, std::move(outcome));
  // Without the owner, near copies are all that limits the rate of loads.
  const duration lifetime = record::of(outcome, ended.id, expiry, settings_).served_until;
  keep_near(ended.key, outcome, ended.id,
            ended.began + std::min<duration>(lifetime, settings_.near_time));
  land(ended.key, ended.began, std::move(outcome));
}

std::string flights::fill_request(const finished_load& finished) const {
  const auto& [ended, outcome, expiry, is_late] = finished;
  if (!is_failure(outcome))
    return cache_store::fill(ended.id, record::of(outcome, ended.id, expiry, settings_));
  return cache_store::fill(ended.id,
                           {.failure = load_failure{ended.id, outcome.error, outcome.message}});
}

void flights::queue_fill(finished_load finished) {
  if (finished.outcome.value.size() < windowed_size_min) return send_fill(std::move(finished));
  unsent_bytes_ += finished.outcome.value.size();
  unsent_fills_.push_back(std::move(finished));
}

void flights::send_fill(finished_load finished) {
  const auto sent = std::make_shared<finished_load>(std::move(finished));
  const std::size_t size = sent->outcome.value.size();
  filling_bytes_ += size;
  out_.submit({.kind = operation::fill, .key = sent->ended.key, .body = fill_request(*sent)}, {},
              [this, sent, size, asked = now_](const result<std::string>& response) {
                filling_bytes_ -= size;
                on_filled(std::move(*sent), asked, response);
              });
}

// Callers that began during the load get its value only if the token was still there afterwards.
void flights::on_filled(finished_load finished, instant asked,
                        const result<std::string>& response) {
  if (finished.is_late) return;
  const load& ended = finished.ended;
  out_.token_settled();
  if (!response) {
    insist_on(ended.key, ended.id, insisting_bytes_ < fill_window ? fill_request(finished) : "",
              ended.began + settings_.load_timeout);
  }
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
void flights::insist_on(const std::string& key, load_id token, std::string body,
                        instant overdue_at) {
  if (now_ >= overdue_at) return;
  if (body.empty()) body = cache_store::fill(token, {});
  const std::size_t size = body.size();
  insisting_bytes_ += size;
  out_.submit(
      {.kind = operation::fill, .key = key, .body = std::move(body), .waits_for_deadline = true},
      std::chrono::ceil<milliseconds>(overdue_at - now_),
      [=, this](const result<std::string>& response) {
        insisting_bytes_ -= size;
        if (!response && response.error != errc::stopped)
          tokens_to_return_.push_back({now_ + return_pause, key, token, overdue_at});
      });
}

// Those who still wait get a new flight. Unless we are stopping, the token is overdue, and stays
// for the sake of a late value. But an old answer is served only once the owner knows of a failure.
void flights::give_up(load overdue) {
  const bool has_old_answer = overdue.is_refresh || flights_.at(overdue.key).stale;
  if (!stopped_) out_.count_failed_load();
  if (!stopped_ && overdue.has_token && has_old_answer) {
    return queue_fill(
        {std::move(overdue), error_of(errc::timed_out, "the load has exceeded load_timeout"), {}});
  }
  if (overdue.has_token) {
    if (stopped_) insist_on(overdue.key, overdue.id, {}, overdue.began + settings_.load_timeout);
    out_.token_settled();
  }
  if (overdue.is_refresh) return static_cast<void>(refreshes_.erase(overdue.key));
  land(overdue.key, -forever, {});
}

// Ends a flight with an outcome that was current at that time. Callers that began much later may
// have seen a set() or remove() complete, so they get a new flight.
void flights::land(const std::string& key, instant current_at, result<std::string> outcome) {
  const auto landed = flights_.extract(key);
  flight& ours = landed.mapped();
  alarms_.erase({ours.wake_at, landed.key()});
  leave_batch(ours.batch, 0);
  const auto late = std::stable_partition(
      ours.callers.begin(), ours.callers.end(),
      [&](const caller& each) { return each.began <= current_at + settings_.near_time; });
  const bool is_hit = !ours.missed && !is_failure(outcome);
  for (auto each = ours.callers.begin(); each != late; ++each) {
    if (is_failure(outcome) && may_get_stale(ours, *each)) {
      out_.answer(each->done, ours.stale->outcome, false);
      continue;
    }
    const bool is_last = std::next(each) == late;
    out_.answer(each->done, is_last ? std::move(outcome) : result<std::string>(outcome), is_hit);
  }
  for (auto each = late; each != ours.callers.end(); ++each)
    get(landed.key(), each->began, each->deadline, std::move(each->done));
}

void flights::keep_near(const std::string& key, const result<std::string>& outcome, load_id version,
                        instant until) {
  if (until <= now_ && outcome.value.size() < revalidated_size_min) return;
  record copy = record::of(outcome, version, milliseconds{0}, settings_);
  copy.refresh_at = copy.served_until = copy.stale_until = until;
  out_.keep_near(key, copy);
}

void flights::set_alarm(const std::string& key, flight& ours) {
  const instant at = std::min(ours.first_deadline, ours.look_again_at);
  if (at == ours.wake_at) return;
  alarms_.erase({std::exchange(ours.wake_at, at), key});
  if (at != forever) alarms_.emplace(at, key);
}

void flights::wake(const std::string& key) {
  flight& ours = flights_.at(key);
  if (now_ >= ours.first_deadline) {
    instant next = forever;
    std::erase_if(ours.callers, [&](const caller& each) {
      if (now_ < each.deadline) {
        next = std::min(next, each.deadline);
      } else if (may_get_stale(ours, each)) {
        out_.answer(each.done, ours.stale->outcome, false);
      } else {
        out_.answer(each.done,
                    error_of(errc::timed_out, "the key was not loaded before the timeout"), false);
      }
      return now_ >= each.deadline;
    });
    ours.first_deadline = std::max(next, now_ + deadline_resolution);
  }
  if (now_ >= ours.look_again_at) {
    ours.look_again_at = forever;
    look_up(key);
  }
  set_alarm(key, ours);
}

void flights::stop() {
  stopped_ = true;
  for (auto& [key, each] : flights_) {
    for (const caller& waiting : std::exchange(each.callers, {}))
      out_.answer(waiting.done, error_of(errc::stopped, "the cache was destroyed"), false);
  }
}

void flights::abandon_loads() {
  while (std::optional<load> running = loads_.take_overdue(forever))
    give_up(*std::move(running));
}

void flights::advance() {
  while (!alarms_.empty() && alarms_.begin()->first <= now_)
    wake(std::string(alarms_.begin()->second));
  while (std::optional<load> overdue = loads_.take_overdue(now_))
    give_up(*std::move(overdue));
  while (!tokens_to_return_.empty() && tokens_to_return_.front().at <= now_) {
    const token_to_return& next = tokens_to_return_.front();
    insist_on(next.key, next.id, {}, next.overdue_at);
    tokens_to_return_.pop_front();
  }
  for (; !unsent_fills_.empty() && filling_bytes_ < fill_window; unsent_fills_.pop_front()) {
    unsent_bytes_ -= unsent_fills_.front().outcome.value.size();
    send_fill(std::move(unsent_fills_.front()));
  }
  const bool may_call = !stopped_ && unsent_bytes_ < unsent_bytes_max;
  while (std::optional<loader_call> next = loads_.begin_call(now_, may_call))
    out_.call_loader(*std::move(next));
}

instant flights::next_deadline() const {
  instant next = stopped_ ? forever : loads_.next_deadline();
  if (!alarms_.empty()) next = std::min(next, alarms_.begin()->first);
  if (!tokens_to_return_.empty()) next = std::min(next, tokens_to_return_.front().at);
  return next;
}

}  // namespace lifering::cache_detail
