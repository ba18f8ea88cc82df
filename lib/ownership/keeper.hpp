// The state machine of the keys. It decides when each is acquired, started, stopped, released and
// lost, and answers the requests for it. Like `leases`, which says what shards we hold, it knows no
// socket, clock or thread.
//
// A tenure goes through these stages. A handler runs in those that are marked with a star.
//
//     acquiring* --> starting* --> active --> draining --> stopping* --> releasing* --> (ended)
//                        ^                                     | need not go   | fails
//                        +------------- paused <---------------+---------------+
//
// A key also goes to `stopping` if `start` fails, if its lease runs out, and if it is lost. A
// paused key goes to `releasing` directly when it has to go, and ends if it is lost.
//
// Invariant: a holding is valid only while `leases` holds its shard with the same epoch, and the
// lease has not ended. It holds because a shard is reported as released only when none of its keys
// is live, and because the term of all holdings ends a little before the lease does.
//
// The work of a turn is proportional to the keys that have changed, and to the keys of the shards
// that have. try_enter() may be called on any thread. All other calls must be serialized.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <lifering/detail/extension.hpp>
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
#include "ownership/holding.hpp"
#include "ownership/leases.hpp"
#include "ownership/release_pace.hpp"

namespace lifering::ownership_detail {

enum class handler_kind : std::uint8_t { acquire, release, start, stop };

using request_id = std::uint64_t;

/// The answer to a request: a guard, which is counted in holding::guards already, or the holder.
struct enter_result {
  holding_ptr held{};
  std::shared_ptr<const member> holder{};
  bool is_late = false;  ///< The guard is one of holding::late_guards.
};

class keeper {
 public:
  /// A fencing token is a shard's epoch, followed by this many bits that count its tenures.
  static constexpr unsigned tenure_bits = 20;

  struct settings {
    unsigned shard_bits = 0;
    duration lease{};
    duration release_timeout{};
    duration handler_timeout{};
    duration idle_timeout{};  ///< 0 for never.
    std::size_t calls_max = 0;
    /// After this many tenures a shard is released and taken again, to get a new epoch.
    std::uint32_t tenures_per_epoch = (1U << tenure_bits) - 1;
  };

  /// The caller carries these out, after it has released its lock, and empties them.
  struct effects {
    /// Each must be followed by finished(). Before `stop`, request the stop of the holding.
    std::vector<std::pair<handler_kind, holding_ptr>> calls;
    std::vector<std::stop_source> stops;  ///< Request the stop of these.
    std::vector<holding_ptr> dropped;     ///< Destroy these where the application's code may run.
    std::vector<std::pair<request_id, result<enter_result>>> answers;
    std::vector<notice> notices;
  };

  struct counters {
    std::size_t active = 0;
    std::uint64_t acquired = 0;
    std::uint64_t released = 0;
    std::uint64_t lost = 0;
    std::uint64_t lost_in_leave = 0;
    std::uint64_t failed = 0;
  };

  keeper(const settings& given, leases& shards, base::rng random);

  /// Answers a request at once, if its key is active here or at rest elsewhere. It calls `now()`
  /// only if it needs the time.
  template <class Clock>
  enter_result try_enter(std::string_view key, Clock now);

  // Inputs. Call advance() after them.

  /// Its answer appears in `effects::answers`.
  void enter(request_id id, std::string_view key, time_point now, time_point deadline);
  /// Answers the request with an error, unless it has been answered.
  void refuse(request_id id, const result<>& reason, time_point now);
  void keep_active(std::string_view key, time_point now);
  void deactivate(std::string_view key, time_point now);
  void finished(const holding& held, const result<>& outcome, time_point now);

  /// Follows what `leases` says now, and does what is due. Returns when it must be called next.
  time_point advance(time_point now);

  // Outputs.

  effects& out() { return out_; }
  const counters& count() const { return counters_; }
  /// Whether a handler is running or due, apart from those that are stuck.
  bool has_calls() const;
  /// The keys whose handlers are running past their deadlines.
  const std::set<std::string, std::less<>>& stuck_keys() const { return stuck_; }
  /// For each shard whose move is deferred, the key that could not be released.
  std::vector<std::string> unreleased_keys() const;
  /// Names a key whose handler keeps failing although no move waits for it. Else empty.
  std::string trouble(time_point now) const;
  /// At most `limit` keys: the stuck and unreleased ones first, then others in a change, each the
  /// oldest first.
  std::vector<held_key> list_keys(std::size_t limit, time_point now) const;

 private:
  struct key_state;
  using keys_by_time = std::multimap<time_point, key_state*>;

  /// See the picture above. A `draining` key takes no requests, and waits for its guards. A
  /// `paused` one has its state in memory, and its job is stopped.
  enum class stage { acquiring, starting, active, draining, stopping, releasing, paused };

  /// A key that was told to stop is served again only after `stop` and `start`, with a new token.
  enum class standing : std::uint8_t { good, told_to_stop, lost };

  /// A key waits for a place in a lane, and keeps it for a *turn*, which ends when it is `active`
  /// or `paused`. Each lane has its own places, so calls that hang in one don't hold up the others.
  enum lane_id : std::uint8_t {
    stop_lane,     ///< Calls `stop` for a key that is not being released.
    restart_lane,  ///< Calls `start` for a paused key.
    release_lane,  ///< Waits for the guards, and calls `stop` and `release`.
    acquire_lane,  ///< Calls `acquire` and `start`.
  };
  static constexpr std::array all_lanes{stop_lane, restart_lane, release_lane, acquire_lane};
  /// A key for which a request waits goes before the others, of which there may be thousands. One
  /// whose `release` has failed goes last.
  enum priority : std::uint8_t { awaited, ordinary, repeated, priority_count };
  struct lane {
    std::array<std::deque<key_state*>, priority_count> queues;
    keys_by_time places;   ///< The keys that have a place, by the time at which they took it.
    std::size_t hung = 0;  ///< The keys that have lost their places by taking too long.
  };

  /// The pauses between the calls of a handler that keeps failing.
  struct backoff {
    void fail(time_point now, duration least, duration most);

    unsigned failures = 0;
    duration pause{};
    time_point until{};
  };

  /// From the start of `acquire` to the end of the last handler.
  struct tenure_state {
    holding_ptr held;
    keeper::stage stage = keeper::stage::acquiring;
    keeper::standing standing = keeper::standing::good;
    bool is_deactivated = false;
    time_point since{};  ///< When the stage began.
    time_point used_at{};
    backoff release_backoff{};

    // Its last turn.
    lane_id lane = acquire_lane;
    time_point turn_began_at{};
    std::optional<keys_by_time::iterator> place{};
  };

  /// What we know about a key beyond its tenure. It exists while any of this matters.
  struct key_state {
    holding_ptr open;       ///< Set while new guards are welcome. Guarded by the shard's mutex.
    bool was_used = false;  ///< Entered since the last check for idleness. Likewise guarded.

    const std::string* name = nullptr;
    shard_id shard = 0;
    bool is_kept = false;
    std::array<std::array<bool, priority_count>, all_lanes.size()> is_queued{};
    std::set<request_id> requests;
    std::optional<keys_by_time::iterator> timer;

    backoff start_backoff;  ///< After `acquire` or `start` has failed.
    result<> start_error;   ///< What requests get meanwhile. If it is no error, they wait.
    std::optional<tenure_state> tenure;
  };

  enum class shard_phase : std::uint8_t {
    away,
    open,
    deferred,  ///< It is served as if it were open, until its blocker has been released.
    draining,  ///< It has to go, and waits until none of its keys has a guard.
    closing,   ///< Its keys are being released.
  };
  struct shard {
    bool is_served() const { return phase == shard_phase::open || phase == shard_phase::deferred; }

    /// Held to change the next five and the guarded fields of the keys. Only try_enter() needs it
    /// for reading, since all else is serialized, so Clang's annotations can't express this.
    base::mutex mutex;
    std::map<std::string, key_state, std::less<>> keys;
    /// Spares try_enter() most searches of `keys`, which is a tree so that no choice of keys makes
    /// it slow. It is indexed by the low bits of the token, and its size is 0 or a power of two.
    std::vector<key_state*> recent;
    std::shared_ptr<const member> holder;  ///< Set if requests can be forwarded at once.
    bool is_shut = true;                   ///< No new guards are admitted.
    shard_phase phase = shard_phase::away;

    unsigned gate_turns = 0;
    std::uint32_t tenures = 0;  ///< Begun in this epoch.
    std::uint64_t epoch = 0;
    std::size_t holdings = 0;  ///< Its tenures that are not lost.
    time_point since{};        ///< When its phase began, or its move has last made progress.
    time_point gate_turns_at{};
    time_point kept_until{};     ///< It doesn't move before then, so that lost keys can be stopped.
    duration slowest_release{};  ///< Of those that have succeeded in this move.
    key_state* blocker = nullptr;  ///< While it is deferred, the key that was not released.
  };

  struct waiting_request {
    key_state* key;
    time_point arrived_at;
    time_point deadline;
  };

  // The lease and the shards.
  time_point term_end() const;
  void follow_lease(time_point now);
  void follow_shards(time_point now);
  void set_phase(shard_id id, shard_phase phase, time_point now);
  template <class Change = std::identity>
  void visit_keys(shard& home, time_point now, Change change = {});

  // Moves.
  time_point gives_up_at() const;
  /// Whether our shards have to go even if their keys can't be released.
  bool has_deadline() const { return gives_up_at() != base::never; }
  void give_up(time_point now);
  void begin_moves(const shard_set& going, time_point now);
  void begin_move(shard_id id, time_point now);
  time_point advance_move(shard_id id, const shard_set& going, time_point now);
  duration patience_with_guards(time_point since) const;
  time_point drain(shard_id id, time_point now);
  void turn_gate(shard& home, time_point now);
  void defer_move(key_state& blocker, time_point now);

  // One key.
  key_state& find_or_add(std::string_view key);
  void step(key_state& key, time_point now);
  void step_tenure(key_state& key, time_point now);
  void note_use(key_state& key, time_point now);
  bool has_to_go(const key_state& key, time_point now) const;
  void set_open(key_state& key, bool is_open);
  void tell_to_stop(tenure_state& tenure);
  void end_guards(key_state& key);
  bool is_stuck(const key_state& key) const { return stuck_.contains(*key.name); }
  void mark_stuck(key_state& key, time_point now);
  std::string describe_stuck(const key_state& key, time_point now) const;
  void mark_lost(key_state& key, time_point now);
  void end_tenure(key_state& key);
  void drop_holding(shard_id id);
  time_point next_step_of(const key_state& key, time_point now) const;

  // Its handlers.
  static std::optional<handler_kind> handler_in(stage current);
  time_point handler_deadline(const tenure_state& tenure) const;
  void call(key_state& key, stage next, time_point now);
  void note_start_failure(key_state& key, const result<>& error, time_point now);
  void release_failed(key_state& key, const result<>& error, time_point now);
  void release_succeeded(key_state& key, time_point now);

  // The lanes.
  std::optional<std::pair<lane_id, priority>> due_queue(const key_state& key, time_point now) const;
  std::size_t free_places(lane_id id, time_point now);
  time_point hangs_at(lane_id id) const;
  void fill_places(lane_id id, time_point now);
  void begin_turn(key_state& key, lane_id id, time_point now);
  void end_turn(tenure_state& tenure, stage next, time_point now);

  // Requests.
  void answer_requests(key_state& key, time_point now);
  void answer(request_id id, result<enter_result> given);
  void answer_all(key_state& key, const result<enter_result>& given);
  void admit_all(key_state& key);
  result<> reason_of_timeout(const key_state& key, time_point now) const;

  const settings settings_;
  leases& leases_;
  base::rng random_;
  effects out_;
  counters counters_;

  const std::shared_ptr<term> term_ = std::make_shared<term>();
  bool has_lease_ = false;
  /// Of `leases_`, as follow_shards() last saw it.
  std::optional<std::uint64_t> followed_revision_;

  std::vector<shard> shards_;
  std::set<shard_id> moving_;  ///< Those that advance_move() has to look at.
  shard_set worn_out_;         ///< Those that have used up their epoch.

  keys_by_time timers_;
  std::array<lane, all_lanes.size()> lanes_;
  release_pace pace_;
  std::size_t running_calls_ = 0;
  std::set<std::string, std::less<>> stuck_;
  std::pair<std::string, time_point> trouble_;  ///< The last one, and until when to show it.
  std::map<request_id, waiting_request> requests_;
  std::set<std::pair<time_point, request_id>> request_deadlines_;
};

template <class Clock>
enter_result keeper::try_enter(std::string_view key, Clock now) {
  const std::uint32_t token = token_of(key);
  shard& home = shards_[token >> (32 - settings_.shard_bits)];
  const base::unique_lock lock(home.mutex);
  if (home.is_shut || home.holder || home.keys.empty()) return {.holder = home.holder};
  key_state*& recent = home.recent[token & (home.recent.size() - 1)];
  if (recent == nullptr || *recent->name != key) {
    const auto found = home.keys.find(key);
    if (found == home.keys.end()) return {};
    recent = &found->second;
  }
  key_state& state = *recent;
  if (!state.open || !state.open->is_valid(now())) return {};
  state.was_used = true;
  const bool is_late = home.phase == shard_phase::draining;
  state.open->add_guards(1, is_late);
  return {.held = state.open, .is_late = is_late};
}

}  // namespace lifering::ownership_detail
