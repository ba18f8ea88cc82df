// The state machine by which a member gets the keys that it doesn't have, so that each key is
// loaded only once in the cluster. It uses no socket, clock or thread. It follows the leases of
// "Scaling Memcache at Facebook" (Nishtala et al. 2013), which are called *load locks* here.
//
// All local callers of a key share one *fetch*. A fetch looks the key up at its owner. After a miss
// it acquires the load lock, calls the loader, and stores the outcome at the owner, which is called
// a *fill*. If another member has the lock, the fetch polls the owner, together with that owner's
// other keys. It takes the lock over when the other member's load has failed or is overdue, or when
// that member has been removed.
//
// Invariant: no caller fails because of another member. When half of a caller's time has passed,
// this member also starts a *fallback load*, which is local and has no lock. It does so at once if
// a request to the owner fails. Another member's error is never passed on.
//
// Invariant: a caller gets only an answer that was current less than `near_time` before the call
// began. For later callers the fetch begins again. set() and remove() wait for `near_time`, so no
// call that begins after them gets the value that they have replaced.
//
// Invariant: a load lock outlasts its load only while the owner is unreachable, because a failed
// fill is repeated until the lock expires.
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

class single_flight {
 public:
  /// Identifies a waiting caller, and is chosen by the caller of get(). 0 means that nobody waits.
  using caller_id = std::uint64_t;
  /// Identifies the loads of one get_many(), which share one call of the loader. 0 means no batch.
  using batch_id = std::uint64_t;

  /// The outputs of the state machine, and its queries. No function may call back into the state
  /// machine.
  class effects {
   public:
    /// Sends the request to its key's owner, and later calls `then` like any other input. A
    /// `timeout_ms` of 0 stands for `request_timeout`.
    virtual void submit(shard_request request, reply then) = 0;
    /// Like submit(), for many reads. Their responses arrive together, in the order of the reads.
    virtual void submit_many(read_list reads, multi_reply then) = 0;
    virtual void call_loader(loader_call next) = 0;
    virtual void answer(caller_id to, result<std::string> outcome, bool is_hit) = 0;
    virtual void count_failed_load() = 0;

    /// The version of the key's near cache entry, even if that entry has expired, or 0.
    virtual load_id near_version(const std::string& key) = 0;
    /// The value of the key's near cache entry, if the entry still has this version.
    virtual std::optional<result<std::string>> near_value(const std::string& key,
                                                          load_id version) = 0;
    virtual void store_near_entry(const std::string& key, const record& copy) = 0;

    /// The number of waiting callers in all caches of this member, which share one limit.
    virtual std::size_t waiting_callers() = 0;
    /// This cache node's id, or 0 once it has left. It can then neither use submit_many() nor get a
    /// load lock.
    virtual node_id own_id() = 0;
    virtual bool was_removed(node_id id) = 0;
    virtual node_id owner_of(const std::string& key) = 0;

   protected:
    ~effects() = default;
  };

  /// `first_id` must be random, and below 2^63.
  single_flight(const cache_options& settings, std::size_t fetches_max, load_id first_id,
                effects& output)
      : settings_(settings), fetches_max_(fetches_max), last_id_(first_id), output_(output) {}

  // Set the time, feed any number of inputs, and call advance(). Also call it at next_deadline().

  void set_time(instant now) { now_ = now; }
  /// Gets a key for a caller. If `caller` is 0, the key is loaded although nobody waits for it.
  void get(const std::string& key, instant began, instant deadline, caller_id caller,
           batch_id batch = 0);
  /// Answers the caller with errc::canceled, if it still waits. A load that has begun goes on.
  void cancel(const std::string& key, caller_id caller);
  /// Reloads a key whose record wants_refresh(), unless another member is already doing that.
  void refresh(const std::string& key, batch_id batch = 0);
  /// Returns a batch id for the calls of get() and refresh() up to the next advance().
  batch_id new_batch() { return ++last_id_; }
  /// Must be called once for each load that was passed to the loader, however late it ends.
  void on_loaded(load ended, result<std::string> outcome, std::optional<milliseconds> expiry);
  void on_call_returned(std::uint64_t id) { loads_.end_call(id); }
  /// Fails all callers, now and later, and calls the loader no more.
  void stop();
  /// Releases the locks of the loads that have not ended. Call it after stop().
  void abandon_loads();

  void advance();
  instant next_deadline() const;

 private:
  struct waiting_caller {
    instant began;
    instant deadline;
    /// When the caller stops waiting for other members. It is `forever` once that time has passed.
    instant fallback_at;
    caller_id id;
  };

  /// An expired answer, which is returned instead of an error; see `stale_if_error`.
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
    bool is_late = false;  ///< The load had been abandoned, so nobody waits for it.
  };
  using finished_ptr = std::shared_ptr<finished_load>;

  /// What a fetch is waiting for.
  enum class step : std::uint8_t {
    owner,         ///< The owner's response, or the time of the next poll.
    locked_load,   ///< Our load that has the load lock.
    fill,          ///< The response to that load's fill.
    fallback_load  ///< Our latest load without a lock.
  };

  /// The state of a fetch that is reset when the fetch begins again.
  struct attempt {
    step awaited = step::owner;
    /// A lookup has found no value that may be served.
    bool missed = false;
    bool has_waited = false;  ///< The fetch has waited for another member's load.
    /// The number of other members' loads that failed while it waited.
    unsigned seen_failures = 0;
    load_id known_version = 0;  ///< The version whose value the owner need not send.
    /// The version and the failure that the record had at our last lookup. Any other outcome is
    /// newer, so our callers may use it.
    load_id seen_version = 0;
    load_id seen_failure = 0;
    std::optional<stale_answer> stale{};
    /// The load whose outcome is being stored at the owner.
    finished_ptr filled{};
    duration poll_interval = milliseconds{1};
  };

  struct key_fetch;
  /// The fetches that have a deadline, ordered by that deadline.
  using alarm_list = std::multimap<instant, key_fetch*>;

  struct key_fetch : attempt {
    bool is_wanted() const { return !callers.empty() || is_prefetch; }

    const std::string* key = nullptr;  ///< Points to the key in `fetches_`.
    std::vector<waiting_caller> callers{};
    batch_id batch = 0;
    /// A get() without a timeout wants the key loaded, although no caller waits.
    bool is_prefetch = false;
    load_id fallback_load = 0;  ///< The latest fallback load while it runs, or 0.
    instant fallback_began{};
    instant next_poll_at = forever;
    /// The earliest deadline or fallback time of any caller.
    instant next_caller_at = forever;
    std::optional<alarm_list::iterator> alarm{};
  };

  struct load_batch {
    /// The number of pending requests whose responses may add a load.
    std::size_t pending_requests = 0;
    std::vector<load_id> loads{};
  };

  // The steps of a fetch.
  void begin_attempt(key_fetch& fetch);
  void send_lookups();
  void on_looked_up(const std::string& key, const result<std::string>& response, instant asked_at);
  void on_record(key_fetch& fetch, const record& seen, instant asked_at);
  std::optional<result<std::string>> answer_from(const record& seen, key_fetch& fetch);
  bool must_wait(const key_fetch& fetch, const record& seen, instant asked_at) const;
  void acquire(const std::string& key, load_id known_version, load_id replaced, bool is_refresh,
               batch_id batch);
  void on_acquired(load next, batch_id batch, const result<std::string>& response,
                   instant asked_at);
  void fall_back(key_fetch& fetch);
  void begin_fallback_load(key_fetch& fetch);
  void begin_load(const load& next, batch_id batch);
  bool drop_if_unwanted(const load& queued);
  void on_fallback_loaded(const load& ended, instant current_at, result<std::string> outcome);
  void fill(finished_load finished);
  void send_fill(const finished_ptr& finished);
  void on_filled(finished_load& finished, instant asked_at, const result<std::string>& response);
  void abandon(load overdue);
  void end_attempt(const std::string& key, instant current_at, result<std::string> outcome,
                   bool is_hit = false);

  // Answering the callers of a fetch.
  bool is_recent_for(instant current_at, const waiting_caller& waiting) const;
  bool has_fallback_load(const key_fetch& fetch, const waiting_caller& waiting) const;
  bool may_get_stale(const key_fetch& fetch, const waiting_caller& waiting) const;
  void check_stale(key_fetch& fetch);
  void answer_callers(key_fetch& fetch, instant current_at, result<std::string> outcome,
                      bool is_hit = false);
  void check_callers(key_fetch& fetch);

  std::string fill_request(const finished_load& finished) const;
  void retry_fill(const load& locked, std::string body = {});
  void store_near_entry(const std::string& key, const result<std::string>& outcome, load_id version,
                        instant until);
  void back_off_after(const load& failed);
  /// Delays the batch's call of the loader until the matching release_batch().
  void hold_batch(batch_id id);
  void release_batch(batch_id id);
  void call_for_batches();
  void wake(key_fetch& fetch);
  void set_alarm(key_fetch& fetch);

  const cache_options settings_;
  const std::size_t fetches_max_;
  load_id last_id_;
  effects& output_;
  instant now_{};
  bool stopped_ = false;

  std::unordered_map<std::string, key_fetch, key_hash> fetches_;
  alarm_list alarms_;
  std::set<std::string> refreshes_;
  std::vector<std::string> unsent_lookups_;
  std::map<batch_id, load_batch> batches_;
  std::vector<batch_id> due_batches_;
  load_queue loads_{settings_};
  /// Our failed loads, each with the time until which we leave the key's next load to the waiting
  /// members.
  std::map<load_id, instant> backoff_until_;
  /// The slow or abandoned loads since the last successful one.
  unsigned slow_failures_ = 0;
  bool latest_load_failed_ = false;
  /// The latest deadline of any caller whose fallback time has passed.
  instant urgent_until_{};
  std::deque<finished_ptr> unsent_fills_;
  std::size_t unsent_bytes_ = 0;
  std::size_t filling_bytes_ = 0;   ///< The size of the fills that are on their way.
  std::size_t retrying_bytes_ = 0;  ///< The size of the fills that are being repeated.
  /// Postponed refreshes and repeated releases of load locks, by the time at which they are due.
  std::multimap<instant, std::function<void()>> delayed_;
};

}  // namespace lifering::cache_detail
