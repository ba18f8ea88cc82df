// Runs the flights of one cache on its node's thread, between the application's threads and those
// of the loader. It answers hits itself, and decides nothing else.
//
// All caches of a cache_node share one store. A stored key is the size of the cache's name in one
// byte, that name, and the user's key.
#pragma once

#include <asio/steady_timer.hpp>
#include <atomic>
#include <condition_variable>
#include <functional>
#include <lifering/cache.hpp>
#include <lifering/cluster/metrics.hpp>
#include <lifering/detail/extension.hpp>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/fork.hpp"
#include "base/mutex.hpp"
#include "base/thread_pool.hpp"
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
  std::size_t tokens LIFERING_GUARDED_BY(mutex) = 0;
  milliseconds longest_load_timeout LIFERING_GUARDED_BY(mutex){};
  bool leaving LIFERING_GUARDED_BY(mutex) = false;
  std::condition_variable no_tokens;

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

/// Requests and loads keep this object alive. After stop(), loads no longer use the host, since
/// they may outlive it.
class cache_shell final : flights::effects, part, public std::enable_shared_from_this<cache_shell> {
 public:
  using load_function = std::function<void(std::vector<pending_load>)>;
  using reply = flights::reply;

  cache_shell(cache_host& host, const std::string& name, load_function loader, bool batches,
              const cache_options& given);
  static cache_shell& of(const cache& any) { return *any.shell_; }

  /// Waits for the node's thread and for the loader.
  void stop();

  // These are safe from any thread.

  /// The key with the cache's name in front. Throws if it is empty or too large.
  std::string stored_key(std::string_view key) const;
  std::string_view plain_key(std::string_view stored) const {
    return stored.substr(prefix_.size());
  }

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
  /// For stored keys that try_hit() has declined.
  void get(std::vector<std::pair<std::string, reply>> wanted, std::optional<milliseconds> timeout);
  /// `body` is a request that cache_store::set() has made.
  void change(std::string key, std::string body,
              std::shared_ptr<async_detail::completion<result<>>> done);
  void on_loaded(const load& ended, result<std::string> outcome,
                 std::optional<milliseconds> expiry);

  cache_stats stats() const;
  const cache_options& settings() const { return settings_; }
  node_shell& node() const { return host_.shell; }

 private:
  void submit(request asked, std::optional<milliseconds> timeout,
              flights::continuation then) override;
  void call_loader(loader_call next) override;
  void answer(const reply& to, result<std::string> outcome, bool is_hit) override;
  void count_failed_load() override { ++load_failures_; }
  load_id near_version(const std::string& key) override;
  std::optional<result<std::string>> near_copy(const std::string& key, load_id version) override;
  void keep_near(const std::string& key, const record& copy) override;
  bool may_take_token() override;
  void token_settled() override;
  session_id session() override { return node().session(); }
  bool was_removed(session_id id) override { return node().was_removed(id); }
  bool owns(const std::string& key) override { return node().owns(key); }

  /// Has feed() called on the node's thread. False once we have stopped.
  bool post(std::function<void()> input);
  void post_and_wait(const std::function<void()>& input);
  /// Gives the flights the time, and advances them after the input.
  void feed(const std::function<void()>& input);
  std::optional<result<std::string>> find_under_lock(const std::string& key);
  shard_id shard_of(std::string_view key) const;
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

  // Used on the node's thread only.
  flights flights_;
  std::optional<asio::steady_timer> timer_{std::in_place, node().io()};  ///< Empty after stop().
  instant timer_at_ = forever;
  bool is_feeding_ = false;
  std::optional<asio::steady_timer> trim_timer_{std::in_place,
                                                node().io()};  ///< Empty after stop().
  std::size_t untrimmed_bytes_ = 0;

  base::thread_pool pool_{"lifering-loader"};
};

}  // namespace lifering::cache_detail
