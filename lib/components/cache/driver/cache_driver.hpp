// The I/O driver of one cache's single_flight. It runs that state machine on the cache node's
// thread, between the application's threads and the loader's threads. It serves hits itself, and
// decides nothing else.
//
// All caches of a cache_node share one store, whose keys have the format key_format::named.
#pragma once

#include <asio/steady_timer.hpp>
#include <atomic>
#include <functional>
#include <lifering/cache.hpp>
#include <lifering/cluster/metrics.hpp>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/system/fork.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread_pool.hpp"
#include "cache/driver/node_driver.hpp"
#include "cache/loading/cache_store.hpp"
#include "cache/loading/single_flight.hpp"
#include "internal/host.hpp"

namespace lifering::cache_detail {

/// What the caches of one cache_node share.
struct cache_host {
  cache_host(cluster& members, const cache_node_options& given);

  /// Tells whether we are in a forked child process. Our threads don't exist there, so destructors
  /// must not wait for them.
  const base::fork_detector process{};
  /// The entries that this member holds as their owner or as a backup.
  cache_store entries;
  /// The number of keys that callers are waiting for, in all caches. `max_requests` limits it.
  std::atomic<std::size_t> callers = 0;

  base::mutex mutex;
  /// The near cache, with copies of other members' values. Hold `mutex` for all of its functions
  /// but try_hit().
  cache_store near_cache;
  /// The key prefix of each existing cache, by which a duplicate name is detected.
  std::set<std::string> prefixes LIFERING_GUARDED_BY(mutex);

  /// Declared last so that it stops first, since its last responses use the fields above.
  node_driver driver;
};

/// The state that all copies of one pending_load share.
struct load_state {
  ~load_state();
  /// Passes the load's outcome to the cache. Only the first call has an effect.
  void end(load_outcome outcome);

  const std::shared_ptr<cache_driver> cache;
  const load queued;      ///< The load as single_flight has queued it.
  const std::string key;  ///< The user's key, without the cache's name.
  std::atomic<bool> ended = false;
};

/// The keys of one get() or get_many() after the lookup in this member's memory: the values found,
/// and the keys that are missing or due for a refresh.
struct local_lookup {
  struct missing_key {
    std::size_t position;  ///< The key's index in `values`.
    std::string stored;    ///< The key with the cache's prefix.
  };

  cache::results values{};
  std::vector<missing_key> missing{};
  /// The keys that were found but expire soon, and are to be reloaded in the background.
  std::vector<std::string> to_refresh{};
};

/// The implementation of one `cache`. Pending requests and loads hold a shared_ptr to this object,
/// so it may outlive its cache_host. A load that ends after stop() therefore doesn't touch the
/// host.
class cache_driver final : single_flight::effects,
                           component,
                           public std::enable_shared_from_this<cache_driver> {
 public:
  using load_function = std::function<void(std::vector<pending_load>)>;
  template <class Result>
  using completion_ptr = std::shared_ptr<async_detail::completion<Result>>;

  cache_driver(cache_host& host, const std::string& name, load_function loader, bool batches,
               const cache_options& given);
  /// The implementation behind a public `cache` object.
  static cache_driver& of(const cache& any) { return *any.driver_; }

  /// Fails all waiting calls, and waits for the node's thread and for the loader.
  void stop();

  // These functions may be called from any thread.

  /// Returns errc::empty_key or errc::message_too_large for an invalid key.
  result<> check_key(std::string_view key) const;
  /// The key under which the shared store holds this cache's `key`.
  std::string stored_key(std::string_view key) const { return std::string(prefix_).append(key); }

  /// Looks for the key in this member's memory without a lock. An invalid key is never found.
  local_hit try_hit(std::string_view key) {
    const hashed_key stored(prefix_, prefix_crc_, key);
    const shard_id shard = stored.shard(shard_bits_);
    // Look in the entries that we own, and then in our copies of other members' values. For our own
    // entries a cheap, coarse clock suffices, since a new owner waits with a wide margin before it
    // takes them over. The copies need the exact clock, because set() relies on their punctual
    // expiry.
    local_hit hit = host_.entries.try_hit(shard, stored, clock_bound);
    if (!hit) hit = host_.near_cache.try_hit(shard, stored, clock_now);
    if (hit) hits_.local().fetch_add(1, std::memory_order_relaxed);
    return hit;
  }
  /// Looks up a key that try_hit() has not found, and adds the result to `into`. This takes locks.
  void look_up_key(std::string_view key, local_lookup& into);
  /// Tries to finish a get() or get_many() without waiting, which works if no key is missing or the
  /// timeout is 0. If so, it starts the background loads and refreshes that the keys need, and
  /// returns true.
  bool try_finish_immediately(local_lookup& keys, std::optional<milliseconds> timeout);
  /// Fetches the missing values, and completes `done` with all values. Without `done`, they are
  /// only loaded.
  void fetch_missing(local_lookup keys, std::optional<milliseconds> timeout,
                     const completion_ptr<cache::results>& done);
  /// Executes a write or an erasure at the key's owner. An erasure without a key clears the whole
  /// cache.
  void submit_change(shard_request request, completion_ptr<result<>> done);
  void on_loaded(const load& ended, load_outcome outcome);

  cache_stats stats() const;
  const cache_options& settings() const { return settings_; }
  node_driver& node() const { return host_.driver; }

 private:
  struct waiting_call;

  void submit(shard_request request, reply then) override;
  void submit_many(read_list reads, multi_reply then) override;
  void call_loader(loader_call next) override;
  void complete_get(single_flight::caller_id to, result<std::string> outcome, bool is_hit) override;
  void count_failed_load() override { ++load_failures_; }
  load_id near_version(const std::string& key) override;
  std::optional<loaded_value> near_value(const std::string& key, load_id version) override;
  void store_near_entry(const std::string& key, const record& copy) override;
  std::size_t waiting_callers() override { return host_.callers; }
  node_id own_id() override { return node().own_id(); }
  bool was_removed(node_id id) override { return node().was_removed(id); }
  node_id owner_of(const std::string& key) override { return node().owner_of(key); }

  /// Queues `input`, a function that calls into `single_flight_`, to run on the node's thread.
  /// Returns false, and drops `input`, once the cache has stopped.
  bool post(std::function<void()> input);
  /// Like post(), but blocks until `input` has run.
  void post_and_wait(const std::function<void()>& input);
  /// Runs `input`, a function that calls into the state machine `single_flight_`. Before that it
  /// sets the machine's time. Afterwards it lets the machine do its due work, and sets the timer.
  void feed(const std::function<void()>& input);
  /// Wraps a response handler of `single_flight_` in a callback for the cache node. The callback
  /// runs the handler through feed(), as every call into `single_flight_` must.
  template <class Response>
  std::function<void(Response)> as_input(std::function<void(Response)> then);
  /// Calls `single_flight_` for each missing key of the call, and for each key that needs a
  /// refresh.
  void begin_fetches(const std::shared_ptr<waiting_call>& call, instant began, instant deadline);
  void cancel(const std::shared_ptr<waiting_call>& call);
  /// Completes a set(), remove() or clear(), unless stop() has already done so.
  void end_change(const completion_ptr<result<>>& done, const result<>& outcome);
  /// Looks for the key among the entries that this member owns, and then in the near cache.
  std::optional<loaded_value> find_under_lock(const std::string& key, local_lookup& into);
  shard_id shard_of(std::string_view key) const {
    return cache_detail::shard_of(key, node().settings());
  }
  void run_loader(const std::vector<pending_load>& loads);
  void add_metrics(std::vector<metric>& all) override;

  cache_host& host_;
  /// Precedes each stored key: the length of the cache's name in one byte, and that name.
  const std::string prefix_;
  const std::uint32_t prefix_crc_ = crc32(prefix_);
  const unsigned shard_bits_ = node().settings().shard_bits;
  const cache_options settings_;
  const bool batches_;  ///< Whether the loader accepts several keys in one call.
  per_processor<std::atomic<std::uint64_t>> hits_;
  load_function loader_;

  alignas(64) std::atomic<std::uint64_t> misses_ = 0;
  std::atomic<std::uint64_t> loads_ = 0;  ///< How many keys were passed to the loader.
  std::atomic<std::uint64_t> load_failures_ = 0;
  base::mutex mutex_;
  bool takes_input_ LIFERING_GUARDED_BY(mutex_) = true;  ///< False once stop() has finished.
  /// The writes and erasures in progress.
  std::set<completion_ptr<result<>>> changes_ LIFERING_GUARDED_BY(mutex_);

  // Used on the node's thread only.
  single_flight single_flight_;
  /// The waiting calls, by the caller id of their first missing key. The ids of their other keys
  /// follow consecutively.
  std::map<single_flight::caller_id, std::shared_ptr<waiting_call>> waiting_;
  single_flight::caller_id next_caller_ = 1;  ///< The id for the next key that a call waits for.
  /// Wakes the state machine at `timer_at_`. It is empty after stop().
  std::optional<asio::steady_timer> timer_{std::in_place, node().io()};
  instant timer_at_ = forever;
  bool is_feeding_ = false;  ///< True while feed() runs, which must not be re-entered.
  /// Whether we have ever put a large value into the near cache. Until then near_version() can skip
  /// its lookup, because owners always resend small values, whatever version we have.
  bool has_large_near_entry_ = false;

  base::thread_pool pool_{"lifering-loader"};
  host attachment_{node().member(), *this};  ///< For the metrics.
};

}  // namespace lifering::cache_detail
