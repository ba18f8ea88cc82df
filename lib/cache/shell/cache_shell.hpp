// Runs the flights of one cache on its node's thread, between the application's threads and those
// of the loader. It answers hits itself, and decides nothing else.
//
// All caches of a cache_node share one store. A stored key is the size of the cache's name in one
// byte, that name, and the user's key.
#pragma once

#include <asio/steady_timer.hpp>
#include <atomic>
#include <functional>
#include <lifering/cache.hpp>
#include <lifering/cluster/metrics.hpp>
#include <lifering/detail/extension.hpp>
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
#include "cache/loading/cache_store.hpp"
#include "cache/loading/flights.hpp"
#include "cache/shell/node_shell.hpp"

namespace lifering::cache_detail {

/// What the caches of one cache_node share.
struct cache_host {
  cache_host(cluster& members, const cache_node_options& given);

  const base::fork_detector process{};
  cache_store entries;
  std::atomic<std::size_t> callers = 0;

  base::mutex mutex;
  cache_store near;  ///< Copies of other members' values. Only try_hit() needs no lock.
  std::set<std::string> prefixes LIFERING_GUARDED_BY(mutex);

  node_shell shell;  ///< It stops first, since its last responses still use all of the above.
};

/// What the copies of a pending_load share.
struct load_state {
  ~load_state();
  void end(result<std::string> outcome, std::optional<milliseconds> expiry = {});

  const std::shared_ptr<cache_shell> cache;
  const load ordered;
  const std::string key;  ///< Without the cache's name.
  std::atomic<bool> ended = false;
};

/// The keys of one get() or get_many(), after a look into this member's memory.
struct look_up {
  struct missing_key {
    std::size_t position;  ///< In `values`.
    std::string stored;
  };

  cache::results values{};
  std::vector<missing_key> missing{};
  std::vector<std::string> to_refresh{};
};

/// Requests and loads keep this object alive. After stop(), loads no longer use the host, since
/// they may outlive it.
class cache_shell final : flights::effects, part, public std::enable_shared_from_this<cache_shell> {
 public:
  using load_function = std::function<void(std::vector<pending_load>)>;
  template <class Result>
  using completion_ptr = std::shared_ptr<async_detail::completion<Result>>;

  cache_shell(cache_host& host, const std::string& name, load_function loader, bool batches,
              const cache_options& given);
  static cache_shell& of(const cache& any) { return *any.shell_; }

  /// Waits for the node's thread and for the loader.
  void stop();

  // These are safe from any thread.

  /// errc::empty_key or errc::message_too_large, if the key is no valid one.
  result<> check_key(std::string_view key) const;
  std::string stored_key(std::string_view key) const { return std::string(prefix_).append(key); }

  /// Answers from this member's memory, without a lock. Declines an invalid key.
  bool try_hit(std::string_view key, result<std::string>& outcome) {
    const hashed_key stored(prefix_, prefix_crc_, key);
    const shard_id shard = stored.shard(shard_bits_);
    // A late tick does no harm to our own entries, since other nodes take over only long after our
    // lease has ended. But set() relies on near copies to expire on time.
    if (!host_.entries.try_hit(shard, stored, clock_bound, outcome) &&
        !host_.near.try_hit(shard, stored, clock_now, outcome)) {
      return false;
    }
    hits_.here().fetch_add(1, std::memory_order_relaxed);
    return true;
  }
  /// Adds a key that try_hit() has declined. This takes locks.
  void look_up_key(std::string_view key, look_up& into);
  /// True if the values are final, because none is missing or the timeout is 0. Their loads and
  /// refreshes have then been begun.
  bool ends_at_once(look_up& keys, std::optional<milliseconds> timeout);
  /// Gets the missing values. Without `done`, they are only loaded.
  void wait_for(look_up keys, std::optional<milliseconds> timeout,
                const completion_ptr<cache::results>& done);
  /// Has a write or an erasure executed. An erasure without a key clears the whole cache.
  void change(request asked, completion_ptr<result<>> done);
  void on_loaded(const load& ended, result<std::string> outcome,
                 std::optional<milliseconds> expiry);

  cache_stats stats() const;
  const cache_options& settings() const { return settings_; }
  node_shell& node() const { return host_.shell; }

 private:
  struct waiting_call;

  void submit(request asked, std::optional<milliseconds> timeout,
              flights::continuation then) override;
  void submit_many(read_list reads, flights::multi_continuation then) override;
  void call_loader(loader_call next) override;
  void answer(flights::caller_id to, result<std::string> outcome, bool is_hit) override;
  void count_failed_load() override { ++load_failures_; }
  load_id near_version(const std::string& key) override;
  std::optional<result<std::string>> near_copy(const std::string& key, load_id version) override;
  void keep_near(const std::string& key, const record& copy) override;
  std::size_t waiting_callers() override { return host_.callers; }
  session_id session() override { return node().session(); }
  bool was_removed(session_id id) override { return node().was_removed(id); }
  session_id owner_of(const std::string& key) override { return node().owner_of(key); }

  /// Has feed() called on the node's thread. False once we have stopped.
  bool post(std::function<void()> input);
  void post_and_wait(const std::function<void()>& input);
  /// Gives the flights the time, and advances them after the input.
  void feed(const std::function<void()>& input);
  /// Makes a reply for the node, which calls `then` as an input.
  template <class Response>
  std::function<void(Response)> feeding(std::function<void(Response)> then);
  void begin(const std::shared_ptr<waiting_call>& call, instant began, instant deadline);
  void cancel(const std::shared_ptr<waiting_call>& call);
  void end_change(const completion_ptr<result<>>& done, const result<>& outcome);
  std::optional<result<std::string>> find_under_lock(const std::string& key, look_up& into);
  shard_id shard_of(std::string_view key) const { return hashed_key(key).shard(shard_bits_); }
  void count_passed_value(std::size_t size);
  void run_loader(const std::vector<pending_load>& loads);
  void add_metrics(std::vector<metric>& all) override;

  cache_host& host_;
  const std::string prefix_;
  const std::uint32_t prefix_crc_ = crc32(prefix_);
  const unsigned shard_bits_ = node().settings().shard_bits;
  const cache_options settings_;
  const bool batches_;
  per_processor<std::atomic<std::uint64_t>> hits_;
  load_function loader_;

  alignas(64) std::atomic<std::uint64_t> misses_ = 0;
  std::atomic<std::uint64_t> loads_ = 0;
  std::atomic<std::uint64_t> load_failures_ = 0;
  base::mutex mutex_;
  bool takes_input_ LIFERING_GUARDED_BY(mutex_) = true;
  std::set<completion_ptr<result<>>> changes_ LIFERING_GUARDED_BY(mutex_);  ///< Under way.

  // Used on the node's thread only.
  flights flights_;
  /// By the caller's id of the first missing key. Those of the other keys follow it.
  std::map<flights::caller_id, std::shared_ptr<waiting_call>> waiting_;
  flights::caller_id next_caller_ = 1;
  std::optional<asio::steady_timer> timer_{std::in_place, node().io()};  ///< Empty after stop().
  instant timer_at_ = forever;
  bool is_feeding_ = false;
  bool has_kept_large_copy_ = false;  ///< Until then, near_version() need not look.
  std::optional<asio::steady_timer> trim_timer_{std::in_place,
                                                node().io()};  ///< Empty after stop().
  std::size_t untrimmed_bytes_ = 0;

  base::thread_pool pool_{"lifering-loader"};
};

}  // namespace lifering::cache_detail
