// How one member gets the keys that it doesn't have, as a pure machine: it knows no socket, clock
// or thread. It follows the leases of "Scaling Memcache at Facebook" (Nishtala et al. 2013), which
// are called load tokens here.
//
// All callers of a key wait for the same sequence of steps, a *flight*. It looks the key up at its
// owner. After a miss it acquires the token, loads, and fills in the outcome. If another member has
// the token, it looks again and again, together with the other keys of that owner. It takes the
// token over when that member's load has failed or is overdue, or when the member has been removed.
//
// Invariant: no caller fails because of another member. It is *patient* for half of its time, and
// then this member also loads *alone*, without a token, whatever step the flight is at. It does so
// at once if a request to the owner fails. Another member's error is never passed on.
//
// Invariant: a caller gets only an answer that was current less than `near_time` before it began.
// For later callers the flight begins again. set() and remove() wait for `near_time`, so no caller
// that begins after them gets what they have replaced.
//
// Invariant: no token outlasts its load for longer than the owner is out of reach, because a fill
// that fails is repeated until the token is overdue.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "cache/loading/load_queue.hpp"
#include "cache/store/key_hash.hpp"

namespace lifering::cache_detail {

class flights {
 public:
  /// Chosen by whoever calls get(). 0 is none.
  using caller_id = std::uint64_t;
  using continuation = std::function<void(result<std::string>)>;
  using multi_continuation = std::function<void(std::vector<result<std::string>>)>;
  /// Gathers the loads of one get_many() into one call of the loader. 0 is none.
  using batch_id = std::uint64_t;

  /// No function may call back into the machine.
  class effects {
   public:
    /// Sends the request to its key's owner, and later calls `then` like any other input.
    virtual void submit(request asked, std::optional<milliseconds> timeout, continuation then) = 0;
    /// Likewise for many reads, whose responses come together and in their order.
    virtual void submit_many(read_list reads, multi_continuation then) = 0;
    virtual void call_loader(loader_call next) = 0;
    virtual void answer(caller_id to, result<std::string> outcome, bool is_hit) = 0;
    virtual void count_failed_load() = 0;

    /// The version of our copy of another member's value, even if that may not be served; or 0.
    virtual load_id near_version(const std::string& key) = 0;
    /// That copy, if it still has this version.
    virtual std::optional<result<std::string>> near_copy(const std::string& key,
                                                         load_id version) = 0;
    virtual void keep_near(const std::string& key, const record& copy) = 0;

    /// The callers of all caches of this member, since they share one limit.
    virtual std::size_t waiting_callers() = 0;
    /// 0 once this member has left. Then it can't use submit_many(), nor get a token.
    virtual session_id session() = 0;
    virtual bool was_removed(session_id id) = 0;
    virtual session_id owner_of(const std::string& key) = 0;

   protected:
    ~effects() = default;
  };

  /// `first_id` must be random, and below 2^63.
  flights(const cache_options& settings, std::size_t flights_max, load_id first_id, effects& out)
      : settings_(settings), flights_max_(flights_max), last_id_(first_id), out_(out) {}

  // Set the time, feed any number of inputs, and call advance(). Also call it at next_deadline().

  void set_time(instant now) { now_ = now; }
  /// For the caller 0, the key is loaded although nobody waits for it.
  void get(const std::string& key, instant began, instant deadline, caller_id who,
           batch_id with = 0);
  /// Answers the caller with errc::canceled, if it still waits. A load that has begun goes on.
  void cancel(const std::string& key, caller_id who);
  /// Loads a key whose record wants_refresh(), unless somebody else does.
  void refresh(const std::string& key, batch_id with = 0);
  /// For the gets and refreshes up to the next advance().
  batch_id new_batch() { return ++last_id_; }
  /// Once for each load that was passed to the loader, however late.
  void on_loaded(load ended, result<std::string> outcome, std::optional<milliseconds> expiry);
  void on_call_returned(std::uint64_t id) { loads_.end_call(id); }
  /// Fails all callers, now and later, and calls the loader no more.
  void stop();
  /// After stop(): gives back the tokens of the loads that have not ended.
  void abandon_loads();

  void advance();
  instant next_deadline() const;

 private:
  struct caller {
    instant began;
    instant deadline;
    instant patient_until;  ///< `forever` once that time has passed.
    caller_id id;
  };

  /// An expired answer that is better than an error.
  struct stale_answer {
    result<std::string> outcome;
    instant current_at;
    instant until;
    bool is_being_checked = false;
  };

  struct finished_load {
    load ended;
    result<std::string> outcome;
    std::optional<milliseconds> expiry;
    bool is_late = false;  ///< It has been given up, so nobody waits for it.
  };
  using finished_ptr = std::shared_ptr<finished_load>;

  /// What a flight waits for.
  enum class step : std::uint8_t {
    owner,       ///< A response, or the time to look again.
    token_load,  ///< Our load with the token.
    fill,        ///< The response to that load's fill.
    lone_load    ///< Our latest load without a token.
  };

  /// What a flight forgets when it begins again.
  struct attempt {
    step awaits = step::owner;
    bool missed = false;
    bool has_waited = false;  ///< For another member's load.
    unsigned failures = 0;    ///< Of the loads that it has waited for.
    load_id held = 0;         ///< The version whose value the owner need not send.
    /// What the record had when we last looked. Any other outcome is meant for our callers.
    load_id seen_version = 0;
    load_id seen_failure = 0;
    std::optional<stale_answer> stale{};
    finished_ptr filled{};
    duration pause = milliseconds{1};
  };

  struct flight;
  /// When to wake which flight. The keys are those in `flights_`.
  using alarm_list = std::multimap<instant, flight*>;

  struct flight : attempt {
    bool is_wanted() const { return !callers.empty() || loads_anyway; }

    const std::string* key = nullptr;  ///< In `flights_`.
    std::vector<caller> callers{};
    batch_id batch = 0;
    bool loads_anyway = false;  ///< The key is wanted for later, so it needs no caller.
    load_id lone_load = 0;      ///< The latest, while it runs.
    instant lone_load_began{};
    instant look_again_at = forever;
    instant next_caller_at = forever;  ///< The first deadline or end of a caller's patience.
    std::optional<alarm_list::iterator> alarm{};
  };

  struct batch {
    std::size_t undecided = 0;  ///< Requests whose responses may add a load.
    std::vector<load_id> loads{};
  };

  // The steps of a flight.
  void begin_attempt(flight& ours);
  void send_look_ups();
  void on_looked_up(const std::string& key, const result<std::string>& response, instant asked);
  void on_record(flight& ours, const record& seen, instant asked);
  std::optional<result<std::string>> answer_in(const record& seen, flight& ours);
  bool must_wait(const flight& ours, const record& seen, instant asked) const;
  void acquire(const std::string& key, load_id held, load_id replaced, bool is_refresh,
               batch_id with);
  void on_acquired(load next, batch_id with, const result<std::string>& response, instant asked);
  void go_on_alone(flight& ours);
  void load_alone(flight& ours);
  void begin_load(const load& next, batch_id with);
  bool drop_if_unwanted(const load& queued);
  void on_loaded_alone(const load& ended, instant current_at, result<std::string> outcome);
  void fill(finished_load finished);
  void send_fill(const finished_ptr& finished);
  void on_filled(finished_load& finished, instant asked, const result<std::string>& response);
  void give_up(load overdue);
  void land(const std::string& key, instant current_at, result<std::string> outcome,
            bool is_hit = false);

  // Its callers.
  bool may_share(instant current_at, const caller& waiting) const;
  bool has_lone_load(const flight& ours, const caller& waiting) const;
  bool may_get_stale(const flight& ours, const caller& waiting) const;
  void check_stale(flight& ours);
  void answer_callers(flight& ours, instant current_at, result<std::string> outcome,
                      bool is_hit = false);
  void check_callers(flight& ours);

  std::string fill_request(const finished_load& finished) const;
  void insist_on(const load& locked, std::string body = {});
  void keep_near(const std::string& key, const result<std::string>& outcome, load_id version,
                 instant until);
  void yield_after(const load& failed);
  void hold_batch(batch_id id);
  void release_batch(batch_id id);
  void call_for_batches();
  void wake(flight& ours);
  void set_alarm(flight& ours);

  const cache_options settings_;
  const std::size_t flights_max_;
  load_id last_id_;
  effects& out_;
  instant now_{};
  bool stopped_ = false;

  std::unordered_map<std::string, flight, key_hash> flights_;
  alarm_list alarms_;
  std::set<std::string> refreshes_;
  std::vector<std::string> unsent_look_ups_;
  std::map<batch_id, batch> batches_;
  std::vector<batch_id> due_batches_;
  load_queue loads_{settings_};
  /// Our failed loads, with the time until which we leave their keys to those who wait for them.
  std::map<load_id, instant> yielded_;
  unsigned slow_failures_ = 0;  ///< Since the last success. A load that is given up is one.
  bool latest_load_failed_ = false;
  instant hurry_until_{};  ///< The last deadline of a caller whose patience has ended.
  std::deque<finished_ptr> unsent_fills_;
  std::size_t unsent_bytes_ = 0;
  std::size_t filling_bytes_ = 0;    ///< Of the fills that are on their way.
  std::size_t insisting_bytes_ = 0;  ///< Of the fills that are being repeated.
  /// Postponed refreshes and repeated releases of load locks, by the time at which they are due.
  std::multimap<instant, std::function<void()>> delayed_;
};

}  // namespace lifering::cache_detail
