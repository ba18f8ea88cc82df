// Decides when each key of lifering::ownership is acquired, released and lost. Like the machine, it
// knows no socket, clock or thread. It outlives the machine's sessions, as running handlers do.
//
// A key may be held while the machine owns its shard and has a lease. The machine hands a shard
// over only when may_hand_over() allows it, and others take one over only after the lease has
// ended.
//
// try_enter() and `holding` are safe on any thread. All other calls must be serialized.
#pragma once

#include <any>
#include <atomic>
#include <lifering/error.hpp>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "shards/machine.hpp"

namespace lifering::shards::detail {

/// The end of a lease that has been renewed without a break. Whoever sees it expire sets it to 0,
/// so that a renewal which was under way at that moment can't revive it.
using lease_end = std::atomic<instant>;

/// What a lifering::tenure refers to.
struct holding {
  holding(std::string_view name, std::shared_ptr<lease_end> end)
      : key(name), lease(std::move(end)) {}
  bool valid(instant now) const noexcept;

  const std::string key;
  const std::shared_ptr<lease_end> lease;
  std::atomic<bool> ended{false};  ///< Released, or lost for another reason than the lease.
  std::atomic<std::size_t> guards{0};
  std::any state;
};
using holding_ptr = std::shared_ptr<holding>;

enum class handler_kind : std::uint8_t { acquire, release, lose };

class keeper {
 public:
  /// No function may call back into the keeper.
  class listener {
   public:
    /// Calls the handler, and later finished(). An `acquire` or `release` whose holding is no
    /// longer valid when its turn comes must be skipped, and reported as failed.
    virtual void run(handler_kind kind, holding_ptr held) = 0;
    /// Answers a call of enter() with a guard, which is counted in `guards` already.
    virtual void admit(call_id id, holding_ptr held) = 0;
    /// Answers it with the holder. False if the address of that member is unknown.
    virtual bool forward(call_id id, const std::string& holder) = 0;
    virtual void refuse(call_id id, const result<>& reason) = 0;
    /// The key has not been released within `release_timeout`.
    virtual void overdue(const std::string& key) = 0;

   protected:
    ~listener() = default;
  };

  struct timing {
    duration release_timeout;
    duration idle_timeout;  ///< 0 for never.
  };

  struct counters {
    std::size_t active = 0;
    std::uint64_t acquired = 0;
    std::uint64_t released = 0;
    std::uint64_t lost = 0;
  };

  keeper(const options& settings, timing limits, listener& out);

  /// A guard for a key that is active, or null.
  holding_ptr try_enter(std::string_view key, instant now);
  /// The member to forward the key's requests to, or null if it is this one or can't be reached.
  const std::string* holder_of(std::string_view key, machine& node) const;
  /// The same after end().
  const std::string* last_holder_of(std::string_view key) const;

  /// The listener gets the answer, in a later advance() or in end().
  void enter(call_id id, std::string_view key, instant deadline);
  void keep_active(std::string_view key);
  void deactivate(std::string_view key, instant now);
  /// A handler has ended. This needs no machine, so it may follow end().
  void finished(const holding& held, const result<>& outcome, instant now);

  /// For effects::may_hand_over(). The shard's keys are released for as long as the machine asks.
  bool may_hand_over(shard_id id, instant now);
  /// Follows each machine::advance(). While `closing`, all keys are released. Returns its deadline.
  instant advance(machine& node, instant now, bool closing);
  /// Whether no key is held any more, so that the session may end.
  bool holds_nothing(instant now) const;
  /// The session ends for good. Answers all calls that wait.
  void end(machine& node);

  const counters& count() const { return counters_; }

 private:
  enum class stage : std::uint8_t { none, acquiring, active, closing, releasing, losing };
  struct waiter {
    call_id id;
    instant deadline;
  };
  struct key_state {
    holding_ptr open;   ///< Set while new guards are welcome. Guarded by the shard's mutex.
    bool used = false;  ///< Entered since the last search for idle keys. Likewise guarded.

    holding_ptr held;  ///< Null exactly in stage::none.
    stage at = stage::none;
    std::optional<instant> release_by;  ///< Set once the key has to go.
    std::optional<instant> lost_at;
    instant used_at{};
    instant retry_at{};
    bool kept = false;
    std::vector<waiter> waiters;
  };
  using key_map = std::map<std::string, key_state, std::less<>>;
  struct shard {
    std::mutex mutex;  ///< Held to change `keys`, and by try_enter() to read it.
    key_map keys;
    bool serves = false;  ///< Its keys may be acquired.
    bool asked = false;   ///< The machine has wanted to hand it over since the last advance().
  };

  shard& shard_for(std::string_view key) { return shards_[shard_of(key, settings_)]; }
  key_state& touch(std::string_view key);
  bool renew_lease(instant until, instant now);
  void find_idle_keys(instant now);
  bool step(const std::string& key, key_state& state, machine& node, instant now);
  void step_holding(shard& home, key_state& state, instant now);
  void start(handler_kind kind, key_state& state);
  void answer_waiters(const std::string& key, key_state& state, machine& node, instant now);
  bool is_given_up(const key_state& state, instant now) const;
  duration margin() const { return duration(settings_.lease) / 16; }

  const options settings_;
  const timing limits_;
  listener& out_;
  std::vector<shard> shards_;
  /// The keys that advance() has to look at. They point into the shards.
  std::map<std::string_view, key_map::iterator> busy_;
  std::shared_ptr<lease_end> lease_;  ///< Null while we have no lease.
  instant next_idle_search_{};
  std::vector<std::string> last_holders_;  ///< By shard; filled in by end().
  counters counters_;
};

}  // namespace lifering::shards::detail
