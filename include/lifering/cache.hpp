// A read-through cache that spans the cluster, like groupcache. Link lifering::cache.
//
//     lifering::cache_node caches(cluster);
//     lifering::cache users(caches, "users", query_user);
//     const auto user = users.get(id);  // or co_await lifering::async_get(users, id, token)
//     if (user) show(user.value);
//
// Guarantees:
//   - The cache never makes its process unready, and a get() on a member whose own loader works
//     never fails because of another member. It gives the cluster half of its timeout, then also
//     loads the key by itself, and takes the first answer. So allow twice as long as a load takes.
//     It doesn't wait for an owner that has stopped answering, nor get another member's error.
//   - If many callers on many members ask for a missing key at once, one member loads it, once. A
//     load may run on every member if it takes more than half of the callers' timeout, or if they
//     take up more than half of `requests_max`. What a member has loaded by itself is not stored:
//     only callers that begin within `near_time` after that load has begun share it.
//   - Once remove() has succeeded, a later get() on any member returns only values whose loading
//     began after remove() was called. set() and clear() are as strong. Neither a refresh nor
//     `stale_if_error` brings a removed value back.
//   - Members that join, leave or drain lose no entry; one that crashes does, unless there are
//     `replicas`. A rolling restart can change the options, except for `name` and `shard_bits`.
//   - Memory, waiting callers and threads are bounded, even while the loader hangs.
//
// The cache needs no store, and prefers to stay available. So after a network partition has lasted
// for `partition_timeout`, 30 s, each side has a cache of its own, which the other side's changes
// don't reach. <lifering/cache/options.hpp> describes that, and the limits of the other options.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cache/options.hpp>
#include <lifering/cluster.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <type_traits>
#include <utility>
#include <vector>

namespace lifering {

namespace cache_detail {
class cache_shell;
struct cache_host;
struct load_state;
}  // namespace cache_detail

/// This member's share of the entries of any number of caches. The caches share its memory, its
/// port, its connections and its thread, "lifering-shards". It holds entries of all caches in the
/// cluster, even of those that this process has not constructed. Every function may be called from
/// any thread. A child made by fork() may only destroy the node and its caches.
class LIFERING_API cache_node {
 public:
  /// Opens a TCP port, by default the cluster's plus 1000. The cluster must have been started, and
  /// must outlive this object. Unless it has `options::seeds`, join it before the first get().
  ///
  /// Throws std::system_error with errc::invalid_option, invalid_address, address_in_use or
  /// not_started, or with name_in_use if the member has a service of that name already.
  explicit cache_node(cluster& members, cache_node_options settings = {});

  /// Destroy the caches first. Call cluster::leave() first if other members should take
  /// over the entries.
  ~cache_node();

  /// Waits until this member caches, and holds exactly the entries that it should. get() need not
  /// wait for this, but the next step of a rolling restart should. Fails with errc::timed_out or
  /// errc::stopped.
  result<> wait_balanced(std::chrono::milliseconds timeout);
  pending_call wait_balanced(std::chrono::milliseconds timeout, callback<result<>> done);

  /// Whether this member caches, what it holds, the progress of moves, and its counters. The time
  /// is linear in the number of shards.
  cache_node_stats stats() const;

 private:
  friend class cache;
  std::unique_ptr<cache_detail::cache_host> host_;
};

/// What a loader says about a key: `"a value"`, `{"a value", 30s}`, or `{std::nullopt, 5s}`.
struct loaded {
  /// Converts from a string, an optional string or std::nullopt.
  template <class Value>
  requires std::is_constructible_v<std::optional<std::string>, Value> loaded(
      Value given, std::optional<std::chrono::milliseconds> lifetime = {})
      : value(std::move(given)), expiry(lifetime) {}

  /// At most 16 MiB less 8 KiB. Empty means that the key has no value, which is
  /// cached like a value, and makes cache::get() fail with errc::not_found.
  std::optional<std::string> value;
  /// Replaces `cache_options::expiry` for this key. With 0 or less, only those who are waiting for
  /// this load get the value.
  std::optional<std::chrono::milliseconds> expiry;
};

/// A key that an asynchronous loader or a batch loader is to load. Call finish() or fail(), from
/// any thread and at any time, even after the cache is gone. Only the first call counts. Copies
/// refer to the same load, which fails with errc::canceled if the last is destroyed unanswered.
class LIFERING_API pending_load {
 public:
  /// The key, as it was given to the cache.
  const std::string& key() const noexcept;
  /// Caches the answer, and passes it to all who wait for the key.
  void finish(loaded answer) const;
  /// Passes an error to this member's callers that wait for the key. An empty code means
  /// std::errc::io_error.
  void fail(std::string message, std::error_code error = {}) const;

 private:
  friend class cache_detail::cache_shell;
  explicit pending_load(std::shared_ptr<cache_detail::load_state> state)
      : state_(std::move(state)) {}

  std::shared_ptr<cache_detail::load_state> state_;
};

/// A loader that may answer after it has returned, and so needs no thread while it waits.
struct async_loader {
  std::function<void(pending_load)> start;  ///< Begins to load one key.
};

/// A loader that gets all missing keys of one cache::get_many() at once, so that one query can
/// fetch them. It may answer before or after it returns.
struct batch_loader {
  std::function<void(std::vector<pending_load>)> start;  ///< Begins to load one or more keys.
};

/// One named cache on a cache_node. A hit in this member's memory normally takes no lock. If a load
/// fails, this member's callers get its error, and the next get() loads again. If other members
/// have been waiting for that load, one of them makes the next.
///
/// After cluster::leave(), all calls still work while a member that this one knew is running, so
/// that requests can be finished. But what this member then loads is not stored.
///
/// Every function may be called from any thread, and <lifering/callback.hpp> describes the forms
/// with a callback. A bad key is returned as an error, and never thrown: errc::empty_key, or
/// errc::message_too_large if it exceeds 65,535 bytes with the cache's name and one more byte.
class LIFERING_API cache {
 public:
  /// Returns the value of a key that is not in the cache.
  ///
  /// Loaders of all three kinds are called on several of the cache's threads at once, and may
  /// block. They have the signal mask of the thread that made the cache. An exception fails the
  /// load. The error's message is then the exception's what(), and its code is that of a
  /// std::system_error, or else std::errc::io_error.
  using loader = std::function<loaded(const std::string& key)>;
  /// The unit of all timeouts.
  using milliseconds = std::chrono::milliseconds;
  /// The outcomes of get_many(), in the order of its keys.
  using results = std::vector<result<std::string>>;

  /// Caches with the same `name` on different members are one cache. The name has 1 to 64 bytes.
  /// `shared` must outlive the cache.
  ///
  /// Throws std::system_error with errc::invalid_option, or with errc::name_in_use if `shared` has
  /// a cache of that name already.
  cache(cache_node& shared, const std::string& name, loader load, cache_options settings = {});
  cache(cache_node& shared, const std::string& name, async_loader load,
        cache_options settings = {});
  cache(cache_node& shared, const std::string& name, batch_loader load,
        cache_options settings = {});

  /// Fails the calls that wait with errc::stopped, and waits until the running calls of the loader
  /// have returned. The entries stay in the cache_node.
  ~cache();

  cache(const cache&) = delete;
  cache& operator=(const cache&) = delete;

  /// Returns the key's value, and loads it if it is not in the cache. The timeout is at most an
  /// hour, and `cache_options::load_timeout` if none is given. With 0, only a value in this
  /// member's memory is returned; a missing one is loaded for later, and counts as no miss. If all
  /// callers of a key time out or are canceled, its load goes on only if it has begun.
  ///
  /// Fails with errc::not_found, the loader's error, std::errc::value_too_large, errc::timed_out,
  /// errc::busy (more than `cache_node_options::requests_max` callers wait) or errc::stopped.
  result<std::string> get(std::string_view key, std::optional<milliseconds> timeout = {});
  pending_call get(std::string_view key, callback<result<std::string>> done);
  pending_call get(std::string_view key, std::optional<milliseconds> timeout,
                   callback<result<std::string>> done);

  /// Like get() for all keys at the same time, each of which succeeds or fails by itself. Up to 256
  /// keys of one owner share a request. A batch_loader is called once, with those keys that are to
  /// be loaded or refreshed here. It is called again only for keys that had to wait for another
  /// member.
  results get_many(std::vector<std::string> keys, std::optional<milliseconds> timeout = {});
  pending_call get_many(std::vector<std::string> keys, callback<results> done);
  pending_call get_many(std::vector<std::string> keys, std::optional<milliseconds> timeout,
                        callback<results> done);

  /// Stores a value, or "not found", without calling the loader. Errors are those of remove(),
  /// and errc::message_too_large for a value that is too large, which changes nothing.
  result<> set(std::string_view key, const loaded& value);
  pending_call set(std::string_view key, const loaded& value, callback<result<>> done);

  /// Removes a key from the cache; call it after you have changed the data that the loader reads.
  /// It waits for up to `cache_node_options::request_timeout` for the key's holders. After
  /// errc::unreachable, timed_out, busy or stopped, the old value may still be there.
  ///
  /// A member that answers pings but no requests keeps its keys until it is mended or stopped.
  /// Meanwhile this fails for those keys and for those of members that crash, and entries may not
  /// move. It also fails while all members are joining, when nothing is cached.
  result<> remove(std::string_view key);
  pending_call remove(std::string_view key, callback<result<>> done);

  /// Removes all keys of this cache from all members, as remove() does for one. Other caches keep
  /// theirs. It sends a request for each shard, whose holders look at all keys of that shard.
  /// Errors are those of remove(), and some keys may then remain.
  result<> clear();
  pending_call clear(callback<result<>> done);

  /// The name of the member that owns the key at the moment. Nothing if none does, or for a bad
  /// key.
  std::optional<std::string> owner(std::string_view key) const;

  /// This member's counters since the cache was constructed.
  cache_stats stats() const;

 private:
  friend class cache_detail::cache_shell;
  cache(cache_node& shared, const std::string& name,
        std::function<void(std::vector<pending_load>)> load, bool batches, cache_options settings);

  std::shared_ptr<cache_detail::cache_shell> shell_;
};

}  // namespace lifering
