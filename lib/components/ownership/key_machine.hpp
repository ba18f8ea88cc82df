// The state machine of the keys. It decides when each key is acquired, started, stopped, released
// and lost, and responds to the requests for it. The class `leases` tells it which shards this
// member holds. Neither of the two uses a socket, a clock or a thread.
//
// It connects three parts that don't know each other. A `shard_move` has the phase of one shard, a
// `key_tenure` has the stage of one held key, and `handler_lanes` limits the concurrent handlers.
// Whenever something about a key may have changed, advance_key() derives from these what is due.
//
// Invariant: a tenure is valid only while `leases` holds its shard in the same term, and the lease
// has not ended. This is true because a shard is reported as released only when none of its keys is
// live, and because all tenures become invalid a little before the lease ends.
//
// The work of advance() is proportional to the number of keys that have changed or whose shard has
// changed. try_enter() may be called on any thread. All other calls must be serialized.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <lifering/error.hpp>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/threads/mutex.hpp"
#include "internal/component.hpp"
#include "ownership/handler_lanes.hpp"
#include "ownership/key_tenure.hpp"
#include "ownership/leases.hpp"
#include "ownership/shard_move.hpp"
#include "ownership/tenure_data.hpp"

namespace lifering::ownership_detail {

using request_id = std::uint64_t;

/// The response to a request for a key. If we hold the key, `tenure` is set, and the request is
/// already counted in tenure_data::guards. Otherwise `holder` is the member to forward it to.
struct enter_result {
  tenure_data_ptr tenure{};
  std::shared_ptr<const member> holder{};
  /// The request was admitted after its shard had begun to move to another member. The move then
  /// waits longer for running requests, so that this one has time to finish.
  bool is_late = false;
};

/// Decides when to call the application's handlers for each key, and admits requests to the keys.
class key_machine {
 public:
  /// The low bits of a fencing token, which count how often a key of the shard was acquired. The
  /// high bits are the shard's term, a number that increases whenever a member acquires the shard.
  static constexpr unsigned tenure_bits = 20;

  struct settings {
    unsigned shard_bits = 0;  ///< There are 2^shard_bits shards.
    duration lease{};
    duration release_timeout{};
    duration handler_timeout{};
    duration idle_timeout{};  ///< 0 means that idle keys are never released.
    /// The limit on concurrent handler calls. It applies separately to each lane.
    std::size_t max_calls = 0;
    /// After this many acquisitions of keys, a shard has run out of fencing tokens. It is then
    /// released and acquired again, which gives it a new range of them.
    std::uint32_t tenures_per_term = (1U << tenure_bits) - 1;
  };

  /// The caller performs these actions after it has released its lock, and then clears them.
  struct effects {
    /// The handlers to call. Report the end of each to handler_finished(). Before calling `stop`,
    /// request a stop from the tenure's stop source.
    std::vector<std::pair<handler_kind, tenure_data_ptr>> calls;
    /// The stop sources of keys whose work must stop. Call request_stop() on each.
    std::vector<std::stop_source> stops;
    /// The data of lost keys. Destroy it on a thread that may run the application's destructors.
    std::vector<tenure_data_ptr> dropped;
    std::vector<std::pair<request_id, result<enter_result>>> responses;
    std::vector<notice> notices;
  };

  struct counters {
    std::size_t active = 0;           ///< The keys that we hold now.
    std::uint64_t acquired = 0;       ///< The keys acquired so far.
    std::uint64_t released = 0;       ///< The keys released so far.
    std::uint64_t lost = 0;           ///< The keys lost so far without a successful `release`.
    std::uint64_t lost_in_leave = 0;  ///< The keys that were lost while this member was leaving.
    std::uint64_t failed = 0;         ///< The handler calls that have failed.
  };

  key_machine(const settings& given, leases& shards, base::rng random);

  /// Responds to a request immediately, if its key is active here, or if another member holds its
  /// shard, that shard is not moving, and enter() has been called for it before. Otherwise the
  /// result is empty. `now()` is called only if needed.
  template <class Clock>
  enter_result try_enter(std::string_view key, Clock now);

  // Inputs. Call advance() after them.

  /// Queues a request for the key. The response appears in `effects::responses`.
  void enter(request_id id, std::string_view key, time_point now, time_point deadline);
  /// Responds to the request with an error, unless it already has a response.
  void reject(request_id id, const result<>& reason, time_point now);
  /// Acquires the key without a request, and keeps it even while it is idle.
  void keep_active(std::string_view key, time_point now);
  /// Undoes keep_active(), and releases the key.
  void deactivate(std::string_view key, time_point now);
  void handler_finished(const tenure_data& data, const result<>& outcome, time_point now);

  /// Applies the current state of `leases`, and does what is due. Returns when to call it again.
  time_point advance(time_point now);

  // Outputs.

  effects& out() { return out_; }
  const counters& statistics() const { return counters_; }
  /// Whether any handler call is running or queued. Calls that have passed their timeout don't
  /// count.
  bool has_calls() const;
  /// The keys whose handlers are running past their deadlines.
  const std::set<std::string, std::less<>>& stuck_keys() const { return stuck_keys_; }
  /// For each shard whose move is postponed, the key whose `release` has failed or hangs.
  std::vector<std::string> unreleased_keys() const;
  /// Describes a recent failure of `acquire`, `start` or `release` for the operator, or is empty.
  /// Failures that postpone a move are reported by unreleased_keys() instead.
  std::string error_message(time_point now) const {
    return now < recent_error_.second ? recent_error_.first : "";
  }
  /// Lists at most `limit` keys: first the stuck and the unreleased ones, then those that are
  /// changing their stage, then the active ones. Within each kind the oldest comes first.
  std::vector<held_key> list_keys(std::size_t limit, time_point now) const;

 private:
  struct key_state;
  using keys_by_time = std::multimap<time_point, key_state*>;

  /// All that we know about one key, whether we hold it or not. It is erased when no longer needed.
  struct key_state : handler_lanes::entry {
    /// Set only while we hold the key and it admits new requests. Guarded by the shard's mutex.
    tenure_data_ptr open_tenure;
    /// A request has come since the last check for idleness. Guarded by the shard's mutex.
    bool was_used = false;

    const std::string* name = nullptr;  ///< Points to the key's text in shard_state::keys.
    shard_id shard = 0;
    bool is_kept_active = false;    ///< The application wants the key held even while it is idle.
    std::set<request_id> requests;  ///< The requests that wait for this key.
    std::optional<keys_by_time::iterator> timer;  ///< The key's entry in `timers_`, if it has one.

    /// Delays the next attempt after `acquire` or `start` has failed.
    handler_backoff start_backoff;
    /// The error that requests get during that delay. If there is none, they wait.
    std::optional<result<>> start_error;
    std::optional<key_tenure> tenure;  ///< Set while we hold the key or are acquiring it.
  };

  struct shard_state {
    /// Lock this to change what try_enter() reads: the next three fields, the phase and the gate of
    /// `move`, and a key's `open_tenure` and `was_used`. Readers need no lock, except for
    /// try_enter(), which runs on other threads. Clang's thread-safety annotations can't express
    /// this rule.
    base::mutex mutex;
    std::map<std::string, key_state, std::less<>> keys;
    /// A hash table in front of `keys` that speeds up try_enter(). (`keys` is a tree, so that no
    /// choice of keys can make it slow.) The index is the low bits of the key's hash, and the size
    /// is 0 or a power of two.
    std::vector<key_state*> lookup_cache;
    /// The other member that holds the shard, if requests can be forwarded to it immediately.
    std::shared_ptr<const member> holder;
    shard_move move;

    /// How many keys were acquired since we got the shard. It forms the low bits of fencing tokens.
    std::uint32_t tenures_begun = 0;
    /// The high bits of the shard's fencing tokens (see leases::term()), or 0 if we don't hold it.
    std::uint64_t term = 0;
    /// The number of its keys that we hold or are acquiring, not counting lost ones.
    std::size_t tenures_held = 0;
  };

  struct waiting_request {
    key_state* key;
    time_point arrived_at;
    time_point deadline;
  };

  void log(notice::kind type, const std::string& text) { out_.notices.push_back({type, text}); }

  // The lease and the shards.
  /// The state of a shard in `tracked_`.
  shard_state& shard_at(shard_id id) const { return *shards_[id]; }
  shard_state& find_or_add_shard(shard_id id);
  void update_holder(shard_id id);
  /// When our keys become invalid: a little before the lease ends, so that `stop` has time to run.
  time_point valid_until() const { return leases_.lease_end() - settings_.lease / 16; }
  /// Pauses all keys when our lease has expired, and resumes them when it is renewed.
  void follow_lease(time_point now);
  /// Opens the shards that we have acquired, and marks the keys of lost shards as lost.
  void follow_shards(time_point now);
  void set_phase(shard_id id, shard_phase phase, time_point now,
                 const std::string* unreleased_key = nullptr);
  /// Calls `change` for each held key of the shard, and does what is due for all its keys.
  template <class Change = std::identity>
  void visit_keys(shard_state& shard, time_point now, Change change = {});

  // Moving shards to other members.
  /// When we give up on the keys that are not released yet, as at the end of a leave; or `never`.
  time_point release_deadline() const;
  /// Whether there is a deadline for giving up all our shards, as during a leave.
  bool has_deadline() const { return release_deadline() != base::never; }
  void abandon_unreleased_keys(time_point now);
  /// Starts handing off shards, as many at a time as keep the `release` handlers busy.
  void begin_moves(const shard_set& shards_to_move, time_point now);
  void begin_move(shard_id id, time_point now);
  /// Does what is due for a shard that we are handing off, and returns when to call it again.
  time_point advance_move(shard_id id, time_point now);
  /// For how long a move that began at `since` waits for running requests to end.
  duration drain_time_limit(time_point since) const;
  /// Checks, without blocking, whether the requests running on a moving shard have ended or timed
  /// out. If so, it begins to release the shard's keys. Otherwise it returns when to check again.
  time_point drain(shard_id id, time_point now);
  /// Postpones the move of the key's shard, because this key can't be released.
  void defer_move(key_state& key, time_point now);

  // The lifecycle of a single key.
  key_state& find_or_add(std::string_view key);
  /// Does all that is due for the key, and erases it if it is no longer needed.
  void advance_key(key_state& key, time_point now);
  /// Does what is due for a held key: lets it admit requests or not, and notices stuck handlers.
  void advance_tenure(key_state& key, time_point now);
  /// Updates key_tenure::used_at(), from which the idle timeout runs.
  void note_use(key_state& key, time_point now);
  /// Whether the key's `release` is due: its shard is moving, or the key is idle or deactivated.
  bool needs_release(const key_state& key, time_point now) const;
  /// Lets the key admit new requests, or stops that.
  void set_open(key_state& key, bool is_open);
  /// Stops waiting for the key's running requests, and logs a warning if there are any.
  void invalidate_guards(key_state& key);
  /// Whether a handler of the key is running past its deadline.
  bool is_stuck(const key_state& key) const { return stuck_keys_.contains(*key.name); }
  void mark_stuck(key_state& key, time_point now);
  std::string describe_stuck(const key_state& key, time_point now) const;
  /// Gives the key up without a successful `release`. The application may no longer use it.
  void mark_lost(key_state& key, time_point now);
  void end_tenure(key_state& key);
  /// Counts one held key less in the shard. If it was the last, the shard's move can now finish.
  void note_tenure_gone(shard_id id);
  time_point next_deadline_of(const key_state& key, time_point now) const;

  // The handlers of a key.
  time_point handler_deadline(const key_tenure& tenure) const;
  /// The queue in which the key should wait for its next handler call, if one is due.
  std::optional<queue_id> due_queue(const key_state& key, time_point now) const;
  /// Lets the keys in the queue enter their lane, as long as that has room.
  void start_queued_calls(queue_id queue, time_point now);
  void begin_tenure(key_state& key, time_point now);
  /// Puts the key into the stage `next`, and has the handler of that stage called, if it has one.
  void set_stage(key_state& key, key_stage next, time_point now);
  /// Sets the backoff, and the error for waiting requests, after `acquire` or `start` has failed.
  void note_start_failure(key_state& key, const result<>& error, time_point now);
  void release_failed(key_state& key, const result<>& error, duration took, time_point now);
  void release_succeeded(key_state& key, time_point now);

  // Requests.
  void respond_to_requests(key_state& key, time_point now);
  void respond(request_id id, result<enter_result> given);
  void respond_to_all(key_state& key, const result<enter_result>& given);
  /// Lets all requests that wait for the key proceed. The key stays on this member until they end.
  void admit_all(key_state& key);
  result<> reason_of_timeout(const key_state& key, time_point now) const;

  const settings settings_;
  leases& leases_;
  base::rng random_;
  effects out_;
  counters counters_;

  /// Until when our lease lets us use keys. It is shared with the application's threads.
  const std::shared_ptr<lease_validity> validity_ = std::make_shared<lease_validity>();
  bool has_lease_ = false;
  /// The value of leases::revision() that follow_shards() has last applied. It is empty if we have
  /// gained or lost our lease since then.
  std::optional<std::uint64_t> followed_revision_;

  /// The shards that we have ever held, or had a request for. Only they have a state, and take time
  /// when the leases change.
  shard_set tracked_;
  std::deque<shard_state> shard_states_;
  /// Points into `shard_states_` for each shard in `tracked_`. try_enter() reads it without a lock.
  std::vector<std::atomic<shard_state*>> shards_;
  std::set<shard_id> moving_shards_;  ///< The shards that advance_move() has to look at.
  /// The shards that have run out of fencing tokens, and must be released and acquired again.
  shard_set exhausted_;
  shard_set occupied_;  ///< The shards whose `tenures_held` is not 0.

  /// The keys that have something to do later, ordered by that time.
  keys_by_time timers_;
  handler_lanes lanes_{settings_.max_calls, settings_.handler_timeout, settings_.release_timeout};
  std::size_t running_calls_ = 0;  ///< The handler calls that are running, including stuck ones.
  std::set<std::string, std::less<>> stuck_keys_;  ///< The keys whose handlers are overdue.
  /// The text for error_message(), and until when it is shown.
  std::pair<std::string, time_point> recent_error_;
  std::map<request_id, waiting_request> requests_;
  std::set<std::pair<time_point, request_id>> request_deadlines_;
};

template <class Clock>
enter_result key_machine::try_enter(std::string_view key, Clock now) {
  const std::uint32_t hash = hash_of(key);
  shard_state* const tracked = shards_[hash >> (32 - settings_.shard_bits)];
  if (tracked == nullptr) return {};
  shard_state& shard = *tracked;
  const base::unique_lock lock(shard.mutex);
  if (shard.move.is_gate_closed() || shard.holder || shard.keys.empty())
    return {.holder = shard.holder};
  key_state*& cached = shard.lookup_cache[hash & (shard.lookup_cache.size() - 1)];
  if (cached == nullptr || *cached->name != key) {
    const auto found = shard.keys.find(key);
    if (found == shard.keys.end()) return {};
    cached = &found->second;
  }
  key_state& state = *cached;
  if (!state.open_tenure || !state.open_tenure->is_valid(now())) return {};
  state.was_used = true;
  const bool is_late = shard.move.phase() == shard_phase::draining;
  state.open_tenure->add_guards(1, is_late);
  return {.tenure = state.open_tenure, .is_late = is_late};
}

}  // namespace lifering::ownership_detail
