// Decides when each key is acquired, paused, released and lost, and answers the requests for it.
// Like `leases`, which says what shards we hold, it knows no socket, clock or thread.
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

#include "base/mutex.hpp"
#include "ownership/holding.hpp"
#include "ownership/leases.hpp"
#include "ownership/release_pace.hpp"

namespace lifering::ownership_detail {

enum class handler_kind : std::uint8_t { acquire, release, lose, pause, resume };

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
    bool can_pause = false;
    /// After this many tenures a shard is released and taken again, to get a new epoch.
    std::uint32_t tenures_per_epoch = (1U << tenure_bits) - 1;
  };

  /// The caller carries these out, after it has released its lock, and empties them.
  struct effects {
    /// Each must be followed by finished(). Before `release` and `lose`, request the stop.
    std::vector<std::pair<handler_kind, holding_ptr>> calls;
    std::vector<std::stop_source> stops;  ///< Request the stop of these.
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
  /// For each shard whose move has been put off, the key that could not be released.
  std::vector<std::string> unreleased_keys() const;
  /// Says so if `acquire` fails and has never succeeded, as with a wrong password. Else empty.
  std::string acquire_trouble(time_point now) const;
  /// At most `limit` keys: the stuck and unreleased ones first, then others in a change, each the
  /// oldest first.
  std::vector<held_key> list_keys(std::size_t limit, time_point now) const;

 private:
  struct key_state;
  using timer_map = std::multimap<time_point, key_state*>;

  /// Calls of each lane have a limit of their own, so that hung calls of `acquire` don't hold up
  /// those of `release`, and neither holds up `lose`.
  enum lane_id : std::uint8_t { acquire_lane, release_lane, other_lane, lane_count };
  /// A key for which a request waits goes before the others, of which there may be thousands.
  enum priority : std::uint8_t { awaited, ordinary, priority_count };
  struct lane {
    std::size_t queued() const { return queues[awaited].size() + queues[ordinary].size(); }

    std::array<std::deque<key_state*>, priority_count> queues;
    std::size_t running = 0;  ///< Without those that are stuck.
    std::size_t stuck = 0;
  };

  /// What we know about a key beyond its tenure. It exists while any of this matters.
  struct key_state {
    holding_ptr open;       ///< Set while new guards are welcome. Guarded by the shard's mutex.
    bool was_used = false;  ///< Entered since the last check for idleness. Likewise guarded.

    const std::string* name = nullptr;
    shard_id shard = 0;
    bool is_kept = false;
    std::array<std::array<bool, priority_count>, lane_count> is_queued{};
    std::set<request_id> requests;
    std::optional<timer_map::iterator> timer;

    // After a failed call.
    duration retry_pause{};
    time_point retry_at{};
    std::optional<result<>> acquire_error;

    /// From the start of `acquire` to the end of the last handler.
    struct tenure_state {
      holding_ptr held;
      std::optional<handler_kind> running{};
      time_point call_deadline{};
      time_point changed_at{};  ///< When a handler last began or ended.
      time_point used_at{};
      bool is_acquired = false;
      bool is_paused = false;  ///< `pause` has been called, and `resume` has not.
      bool is_stuck = false;
      bool is_alone = false;  ///< The running handler began when no other of its lane ran.
      bool holds_up_shard = true;
      std::optional<time_point> lost_at{};
      std::optional<time_point> going_since{};  ///< It has to go, although its shard stays.
      bool may_release = false;                 ///< Its guards have ended or become invalid.
      bool is_idle = false;                     ///< It goes only because nobody uses it.
      unsigned release_attempts = 0;            ///< Since it was last served.
      /// A `release` has succeeded after the lease had run out. It must be repeated, and the state
      /// is not fit to be served.
      bool may_be_torn_down = false;
      std::optional<time_point> release_by{};
    };
    std::optional<tenure_state> tenure;
  };

  /// A shard that has to go is *draining* until none of its keys has a guard, and then *closing*
  /// until all of them have been released. If one can't be, and we need not leave, the move is *put
  /// off*: the shard is open again for a while.
  enum class shard_phase : std::uint8_t { away, open, draining, closing };
  struct shard {
    /// Held to change the next five and the guarded fields of the keys. Only try_enter() needs it
    /// for reading, since all else is serialized, so Clang's annotations can't express this.
    base::mutex mutex;
    std::map<std::string, key_state, std::less<>> keys;
    /// Spares try_enter() most searches of `keys`, which is a tree so that no choice of keys makes
    /// it slow. It is indexed by the low bits of the token, and its size is 0 or a power of two.
    std::vector<key_state*> recent;
    std::shared_ptr<const member> holder;  ///< Set if requests can be forwarded at once.
    bool is_shut = true;                   ///< No new guards are admitted.
    bool is_draining = false;

    shard_phase phase = shard_phase::away;
    std::uint64_t epoch = 0;
    std::uint32_t tenures = 0;  ///< Begun in this epoch.
    std::size_t holdings = 0;   ///< Keys that hold the shard up.
    time_point going_since{};
    time_point check_at{};
    time_point gate_turns_at{};
    unsigned gate_turns = 0;
  };

  struct put_off_move {
    std::string key;  ///< Whose release has failed.
    duration pause{};
    time_point until{};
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
  std::size_t hanging_in_leave(time_point now) const;
  void begin_moves(time_point now);
  void drain(shard& home, time_point now);
  void turn_gate(shard& home, time_point now);
  void close(shard& home, time_point now);
  void put_off_moves(time_point now);
  void finish_moves(time_point now);
  /// Whether our shards have to go even if their keys can't be released.
  bool must_give_all() const { return leases_.is_leaving() || leases_.has_conflict(); }
  duration patience() const;
  void give_up_if_stuck(time_point now);
  void set_shut(shard& home, bool is_shut);
  void visit_keys(shard& home, time_point now, auto change);

  // One key.
  key_state& find_or_add(std::string_view key);
  void step(key_state& key, time_point now);
  void step_tenure(key_state& key, time_point now);
  void settle_release(key_state& key, time_point now);
  void check_idleness(key_state& key, time_point now);
  void set_open(key_state& key, bool is_open);
  void end_guards(key_state& key, time_point now);
  void mark_stuck(key_state& key, time_point now);
  std::string describe_stuck(const key_state& key, time_point now) const;
  void mark_lost(key_state& key, time_point now);
  void end_tenure(key_state& key);
  void note_failure(key_state& key, time_point now);
  time_point next_step_of(const key_state& key, time_point now) const;

  // Its handlers.
  static lane_id lane_of(handler_kind kind);
  std::optional<handler_kind> due_handler(const key_state& key, time_point now) const;
  void start_calls(time_point now);
  void start(handler_kind kind, key_state& key, time_point now);

  // Its requests.
  void answer_requests(key_state& key, time_point now);
  void answer(request_id id, result<enter_result> given);
  void answer_all(key_state& key, const result<>& reason);
  void admit_all(key_state& key);
  result<> reason_of_timeout(const key_state& key, time_point now) const;

  const settings settings_;
  leases& leases_;
  base::rng random_;
  effects out_;
  counters counters_;

  const std::shared_ptr<term> term_ = std::make_shared<term>();
  bool has_lease_ = false;
  std::optional<std::uint64_t>
      followed_revision_;  ///< Of `leases_`, as follow_shards() last saw it.

  std::vector<shard> shards_;
  std::set<shard_id> moving_;                 ///< Draining or closing.
  std::map<shard_id, put_off_move> put_off_;  ///< Until the shard has gone, or may stay.
  std::map<shard_id, std::string> failing_;   ///< Closing shards to put off, and for which key.
  shard_set worn_out_;                        ///< Those that have used up their epoch.
  std::optional<time_point> gives_up_at_;     ///< Each release puts it off.

  timer_map timers_;
  std::array<lane, lane_count> lanes_;
  release_pace pace_;
  std::pair<std::string, time_point> failed_acquire_;  ///< The last one's key and error, and when.
  std::set<std::string, std::less<>> stuck_;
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
  state.open->add_guards(1, home.is_draining);
  return {.held = state.open, .is_late = home.is_draining};
}

}  // namespace lifering::ownership_detail
