// Sharded data on a cluster. A request is routed to the member that owns its key, and the stored
// entries move to their new owners when members come and go. Link lifering::shards.
//
// The simplest use is a cache that loads missing values with a function of yours:
//
//     lifering::shards::cache_node caches(cluster);
//     lifering::shards::cache users(caches, "users", query_user);
//     const auto user = users.get(id);  // or co_await users.async_get(id, asio::use_awaitable)
//     if (user) show(user.value);
//
// For any other service, implement a store (<lifering/store.hpp>) and run a node on it:
//
//     lifering::shards::node node(cluster, my_store, {.replicas = 2});
//     node.wait_balanced(30s).or_throw();
//     std::string response = node.write("key", "any bytes").or_throw();
//     node.leave(30s).or_throw();  // and then cluster.leave()
//
// Keys are hashed into a fixed number of shards. Each shard has one owner and `replicas - 1`
// backups; together these are its holders.
//
// Guarantees:
//   - The requests for one key are linearizable, whichever nodes they are sent through. Clocks need
//     not be synchronized; their rates must only differ by less than 6 %.
//   - No entry is lost when members join, leave, drain or change their weight, even if many do so
//     at the same time.
//   - A node is expelled when it crashes, or when it is frozen or cut off for so long that gossip
//     declares it failed. If all holders of a shard are expelled, the shard's entries are lost;
//     they never go back to older values. An expelled node that comes back drops its entries and
//     joins again by itself.
//   - In a network partition, only the side that has a majority of the nodes serves requests. If
//     both sides are equally large, the side with the oldest node serves. Shards whose holders are
//     all on the other side start again empty there.
//   - A network outage in which no side serves loses nothing. A broken link between two nodes is
//     bridged by a third.
//   - Run at least three nodes. With two, the node that started later stops serving while the older
//     one is frozen or cut off. It does carry on if the older node's process crashes, because a
//     refused connection proves that the process is gone.
//
// Limits:
//   - After `options::partition_timeout`, a minority starts to serve as well. When the two sides
//     meet, the minority drops its entries, and erases the keys that it has written on the other
//     side too. So no replaced value comes back, unless a node that wrote has stopped meanwhile.
//     A node that hears from no member at all keeps its entries but doesn't serve, unless the
//     cluster's option `take_all_when_isolated` is set.
//   - Nodes that start without finding the others found a group of their own. So do nodes that have
//     failed to connect to the others for `partition_timeout`, if they are the majority. When two
//     such groups meet, one drops its entries, which undoes its writes: a group that has never been
//     written to, or else a single node, or else the younger group. A firewall that rejects
//     connections looks like a crash, and can undo writes likewise.
//   - While a node doesn't answer but is not yet expelled, writes to its shards wait, and no shards
//     move. If gossip still reaches it, it is expelled after ten times `options::lease`.
//   - If half of the nodes or more crash at once, the rest may wait for `partition_timeout`.
//   - After a backup has taken over a shard, it is the only holder until it has copied the shard to
//     new backups. More than two replicas therefore protect against nodes that fail at the same
//     time, but not against a further failure during that copy.
//
// A shard is a segment of the service's named ring, `cluster.ring(options::name)`. Once all moves
// have ended, node::owner(), that ring and `lifering owner --ring NAME` name the same member. A pin
// on that ring (<lifering/routing.hpp>) moves the key's whole shard, with its entries.
//
// Every node connects to every other, which suits clusters of up to about a hundred members. Up to
// five nodes ping each other all the time. With more, an idle node sends about ten packets a
// second, gossip included, and its first request after a pause waits for two more round trips. If
// the cluster encrypts its packets, these connections are authenticated and encrypted with the same
// keyring. A node listens only to nodes that gossip has announced, but without a key it can't tell
// an impostor from them.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/asio.hpp>
#include <lifering/cluster.hpp>
#include <lifering/store.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <type_traits>
#include <utility>
#include <vector>

namespace lifering::shards {

class cache;

namespace detail {

class node_shell;
class cache_engine;
struct cache_host;
struct load_state;
using callback = std::function<void(std::error_code, std::string)>;
using value_callback = std::function<void(result<std::string>)>;

/// Throws if the key is empty, or if the key or the request is too large.
LIFERING_API void check_request(std::string_view key, std::string_view request = {});

/// Converts the arguments of a callback. After an error, `bytes` is an error message or empty.
LIFERING_API result<std::string> result_of(std::error_code error, std::string bytes);

/// Calls `begin` with a function that takes an `Argument` and posts the token's handler with it.
template <class CompletionToken, class Argument, class Begin>
auto initiate_with(std::remove_reference_t<CompletionToken>& token, asio::any_io_executor fallback,
                   Begin begin) {
  auto initiation = [fallback = std::move(fallback)](auto handler, Begin start) {
    using posted = async_detail::posted_completion<decltype(handler), Argument>;
    auto work = asio::make_work_guard(handler, fallback);
    auto held = std::make_shared<std::pair<decltype(handler), decltype(work)>>(std::move(handler),
                                                                               std::move(work));
    start([held = std::move(held)](Argument given) {
      asio::post(held->second.get_executor(), posted{std::move(held->first), std::move(given)});
      held->second.reset();
    });
  };
  return asio::async_initiate<CompletionToken, void(Argument)>(std::move(initiation), token,
                                                               std::move(begin));
}

/// Calls `begin` with a `callback` that posts the token's handler. `Value` is std::string or void.
template <class CompletionToken, class Value, class Begin>
auto initiate(std::remove_reference_t<CompletionToken>& token, asio::any_io_executor fallback,
              Begin begin) {
  return initiate_with<CompletionToken, result<Value>>(
      token, std::move(fallback), [begin = std::move(begin)](auto done) mutable {
        begin([done = std::move(done)](std::error_code error, std::string bytes) {
          done(result<Value>(result_of(error, std::move(bytes))));
        });
      });
}

}  // namespace detail

/// This member's part of a sharded service. It takes a share of the shards in proportion to the
/// member's weight, but only while the member's phase is `serving`.
///
/// Threads. Every function may be called from any thread, except from within the store or the log
/// sink. The node runs one thread of its own, "lifering-shards". Completion handlers are posted to
/// their associated executor, or else to the cluster's. Requests can't be canceled, and requests
/// that overlap in time may be executed in any order.
///
/// Errors. An empty key throws std::system_error with errc::empty_key. A key above `key_size_max`
/// or a request above `value_size_max` throws errc::message_too_large. The `async_` functions throw
/// these too, before they start anything. All other errors are returned, and their code tells
/// whether the request was executed:
///   - Not executed: errc::unreachable (the shard's holders, or a majority of the nodes, don't
///     answer), errc::busy (too many requests are waiting) and errc::stopped.
///   - Perhaps executed, possibly even later: errc::timed_out (the deadline passed, or the owner
///     was expelled).
///   - Executed: std::errc::io_error (the store threw an exception) and std::errc::value_too_large
///     (the store's response exceeds `value_size_max`).
class LIFERING_API node {
 public:
  /// The unit of all timeouts.
  using milliseconds = std::chrono::milliseconds;

  /// Opens the node's TCP port and publishes its address in member::services. The cluster must have
  /// been started and the store must be empty. Both must outlive the node.
  ///
  /// Join the cluster before the first request and before wait_balanced(). A node that knows no
  /// other node at that moment concludes that it is the first, and takes all shards, empty. It
  /// waits with that while a seed has accepted a connection but not answered.
  ///
  /// Throws std::system_error with errc::invalid_option, invalid_address, address_in_use or
  /// not_started, or with name_in_use if the member has a service of that name already.
  node(cluster& members, store& entries, options settings = {});

  /// Stops without handing the entries over, and fails all pending requests. The node also stops
  /// when its cluster does.
  ~node();

  node(const node&) = delete;
  node& operator=(const node&) = delete;

  /// Calls store::read() at the key's owner and returns its response. That takes one round trip, or
  /// up to three while the shard is moving. Identical reads that overlap in time may share one
  /// request. The timeout is at most an hour; 0 means `options::request_timeout`.
  result<std::string> read(std::string key, std::string request, milliseconds timeout = {});

  /// Calls store::write() at the key's owner, and returns its response as soon as all backups have
  /// the changed entry. If a holder or the majority doesn't answer, it waits until its timeout,
  /// which is as for read().
  result<std::string> write(std::string key, std::string request, milliseconds timeout = {});

  /// Erases all entries on all nodes, shard by shard. After an error, some shards may still have
  /// their entries.
  result<> clear();

  /// Asynchronous read() and write(), with the signature `void(result<std::string>)`.
  template <class CompletionToken>
  auto async_read(std::string key, std::string request, CompletionToken&& token,
                  milliseconds timeout = {}) {
    return initiate<CompletionToken>(&node::start_read, key, request, timeout, token);
  }
  template <class CompletionToken>
  auto async_write(std::string key, std::string request, CompletionToken&& token,
                   milliseconds timeout = {}) {
    return initiate<CompletionToken>(&node::start_write, key, request, timeout, token);
  }

  /// Asynchronous clear(), with the signature `void(result<>)`.
  template <class CompletionToken>
  auto async_clear(CompletionToken&& token) {
    return detail::initiate<CompletionToken, void>(
        token, executor_, [this](detail::callback done) { start_clear(std::move(done)); });
  }

  /// Like read(), but never waits. If this node owns the key and may serve it right now, calls the
  /// store on the calling thread and returns its response. Otherwise returns nothing.
  std::optional<std::string> try_read(std::string_view key, std::string_view request);

  /// Waits until this node serves requests and holds exactly the shards that it should. Call it
  /// after a join, or after the member's phase or weight has changed. Requests need not wait for
  /// this, but the next step of a rolling restart should. Fails with errc::timed_out or
  /// errc::stopped.
  result<> wait_balanced(milliseconds timeout);

  /// Hands all shards over to the other nodes while it continues to serve requests, and then stops.
  /// Call cluster::leave() afterwards. At the timeout the node stops anyway, and the result is
  /// errc::timed_out. It is errc::unreachable if the node is expelled meanwhile, and errc::stopped
  /// if it had already stopped. The entries of the last node of a service are lost.
  result<> leave(milliseconds timeout);

  /// The name of the member that owns the key's shard at the moment, if any.
  std::optional<std::string> owner(std::string_view key) const;

  /// The node's state, the progress of moves, and its counters. The time is linear in the number of
  /// shards.
  status stats() const;

  /// The context that the node's thread runs. A server can put its clients' sockets there, and bind
  /// its completion handlers to it. A request that goes to another node then never changes threads,
  /// which saves about a fifth of its processor time.
  ///
  /// Handlers on this context delay the node's own work, so they must be short and must not throw.
  /// They must not call the functions that wait, which would deadlock: use try_read() and the
  /// `async_` functions. leave() and the destructor wait until no operation of yours is pending
  /// here. Destroy your sockets and timers before the node.
  asio::io_context& context() const noexcept;

 private:
  friend class cache;
  friend class detail::cache_engine;
  friend struct detail::cache_host;

  template <class CompletionToken>
  auto initiate(auto start, std::string& key, std::string& request, milliseconds timeout,
                std::remove_reference_t<CompletionToken>& token) {
    detail::check_request(key, request);
    return detail::initiate<CompletionToken, std::string>(
        token, executor_,
        [this, start, timeout, key = std::move(key),
         request = std::move(request)](detail::callback done) mutable {
          (this->*start)(std::move(key), std::move(request), timeout, std::move(done));
        });
  }
  void start_read(std::string key, std::string request, milliseconds, detail::callback done);
  void start_write(std::string key, std::string request, milliseconds, detail::callback done);
  void start_clear(detail::callback done);

  asio::any_io_executor executor_;
  std::unique_ptr<detail::node_shell> engine_;
  listener metrics_;
};

/// The options of a cache_node. `memory` may differ between members.
struct LIFERING_API cache_node_options {
  /// The limit for the entries of all caches that this member holds as owner or backup, in bytes;
  /// at least 64 KiB. Local copies of other members' values (see `cache_options::near_time`) may
  /// take an eighth of this in addition.
  std::size_t memory = std::size_t{64} << 20;

  /// The options of the shards::node that holds the entries.
  options node{.name = "cache"};

  /// The first option that is out of range, if any.
  std::optional<problem> validate() const;
};

/// This member's share of the entries of any number of caches. The caches share its memory, its
/// port and its connections. It holds entries of all caches in the cluster, even of those that this
/// process has not constructed. Every function may be called from any thread.
class LIFERING_API cache_node {
 public:
  /// See node's constructor.
  explicit cache_node(cluster& members, cache_node_options settings = {});

  /// Destroy the caches first. Call leave() first if other members should take over the entries.
  ~cache_node();

  /// Waits for the running loads, since other members may be waiting for their values, and then
  /// calls node::leave().
  result<> leave(std::chrono::milliseconds timeout);

  /// The node that holds the entries, for its wait_balanced() and stats().
  shards::node& node() noexcept;

  /// The number and size of the entries that this member holds.
  memory_store::usage used() const noexcept;

 private:
  friend class cache;
  std::unique_ptr<detail::cache_host> host_;
};

/// The options of a cache. Give all members the same values, except for `loaders`.
struct LIFERING_API cache_options {
  /// How long a value or a "not found" is kept, unless it has an expiry of its own. Up to ten
  /// years; 0 keeps it until it is evicted or removed.
  std::chrono::milliseconds expiry{0};

  /// How long a member reuses its local copy of a value that another member owns, so that a popular
  /// key doesn't overload its owner. set() and remove() wait this long for the copies to expire,
  /// and a value may be returned for this long after its `expiry`, or after the host has woken
  /// from a suspend. Up to 1 min; 0 means no local copies.
  std::chrono::milliseconds near_time{100};

  /// A load that has not ended after this long is given up, and the key is loaded anew for those
  /// who still wait. This is also the default timeout of cache::get(). 10 ms to 1 h.
  std::chrono::milliseconds load_timeout{10000};

  /// How many calls of the loader may run at once on this member, 1 to 1024. Their threads are
  /// started as needed. Up to 1024 calls that have exceeded `load_timeout` don't count.
  unsigned loaders = 128;

  /// The first option that is out of range, if any.
  std::optional<problem> validate() const;
};

/// What one member has counted for one cache. /metrics and the status page show it as `cache_hits`
/// and so on. Evictions and moves are counted for the whole cache_node, as `shards_evictions` and
/// `shards_moved_entries`.
struct cache_stats {
  std::uint64_t hits = 0;  ///< Gets answered without a load, by this member or by the key's owner.
  std::uint64_t misses = 0;         ///< Gets that waited for a load on any member, or failed.
  std::uint64_t loads = 0;          ///< Keys that this member has begun to load.
  std::uint64_t load_failures = 0;  ///< Loads that failed or exceeded `load_timeout`.
};

/// A short description for logs and test reports. `std::cout << value` prints the same text.
LIFERING_API std::string to_string(const cache_stats& counted);
LIFERING_API std::string to_string(const cache_node_options& settings);
LIFERING_API std::string to_string(const cache_options& settings);

/// What a loader says about a key: `"a value"`, `{"a value", 30s}`, or `{std::nullopt, 5s}`.
struct loaded {
  /// Converts from a string, an optional string or std::nullopt.
  template <class Value>
  requires std::is_constructible_v<std::optional<std::string>, Value> loaded(
      Value given, std::optional<std::chrono::milliseconds> lifetime = {})
      : value(std::move(given)), expiry(lifetime) {}

  /// At most `value_size_max` less 64 bytes. Empty means that the key has no value, which is cached
  /// like a value, and makes cache::get() fail with errc::not_found.
  std::optional<std::string> value;
  /// Replaces `cache_options::expiry` for this key. With 0 or less, the value isn't kept at all.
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
  /// Passes an error to all who wait for the key. An empty code means std::errc::io_error.
  void fail(std::string message, std::error_code error = {}) const;

 private:
  friend class detail::cache_engine;
  explicit pending_load(std::shared_ptr<detail::load_state> state) : state_(std::move(state)) {}

  std::shared_ptr<detail::load_state> state_;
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

/// A read-through cache that spans the whole cluster, like groupcache.
///   - If many callers on many members ask for a missing key at once, one of those members loads
///     it, once. Another takes over after `load_timeout`, or when gossip says that it is gone.
///   - If the load fails, the callers that wait on all members get its error, and the next get()
///     loads again. Other members get the first 4096 bytes of the message, and std::errc::io_error
///     for a code of a category of your own.
///   - While a key's owner is unreachable, each member loads the key for itself.
///   - A hit in this member's memory normally takes no lock, and checks the lease by the kernel's
///     coarse clock. So if a virtual machine was paused until its member was expelled, a hit in the
///     first milliseconds afterwards may return a value that has been replaced.
///
/// The rules for threads and errors are those of `node`. The cache's name and one more byte count
/// towards the size of each key.
class LIFERING_API cache {
 public:
  /// Returns the value of a key that is not in the cache.
  ///
  /// Loaders of all three kinds are called on several of the cache's threads at once, and may
  /// block. An exception fails the load. The error's message is then the exception's what(), and
  /// its code is that of a std::system_error, or else std::errc::io_error.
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

  /// Fails the gets that wait with errc::stopped, and waits until the running calls of the loader
  /// have returned. The entries stay in the cache_node.
  ~cache();

  cache(const cache&) = delete;
  cache& operator=(const cache&) = delete;

  /// Returns the key's value, and loads it if it is not in the cache. The timeout is at most an
  /// hour; 0 means `cache_options::load_timeout`. A load goes on after its callers have timed out.
  ///
  /// Fails with errc::not_found, the loader's error, std::errc::value_too_large, errc::timed_out,
  /// errc::busy or errc::stopped.
  result<std::string> get(std::string_view key, milliseconds timeout = {});

  /// Like get() for all keys at the same time. A batch_loader is called once, with those keys that
  /// are neither cached nor being loaded already.
  results get_many(std::vector<std::string> keys, milliseconds timeout = {});

  /// Stores a value, or "not found", without calling the loader. Once it has succeeded, no later
  /// get() on any member returns an older value, not even that of a load that was under way. Throws
  /// errc::message_too_large for a value that is too large.
  result<> set(std::string_view key, loaded value);

  /// Removes a key from the cache; call it after you have changed the data that the loader reads.
  /// Once it has succeeded, a later get() on any member returns only values whose loading began
  /// after remove() was called.
  result<> remove(std::string_view key);

  /// Asynchronous get(), with the signature `void(result<std::string>)`.
  template <class CompletionToken>
  auto async_get(std::string_view key, CompletionToken&& token, milliseconds timeout = {}) {
    return detail::initiate_with<CompletionToken, result<std::string>>(
        token, executor_, [this, key = stored_key(key), timeout](auto done) {
          start_get(key, timeout, std::move(done));
        });
  }

  /// Asynchronous get_many(), with the signature `void(results)`.
  template <class CompletionToken>
  auto async_get_many(std::vector<std::string> keys, CompletionToken&& token,
                      milliseconds timeout = {}) {
    return detail::initiate_with<CompletionToken, results>(
        token, executor_, [this, keys = stored_keys(std::move(keys)), timeout](auto done) {
          start_get_many(keys, timeout, std::move(done));
        });
  }

  /// Asynchronous set(), with the signature `void(result<>)`.
  template <class CompletionToken>
  auto async_set(std::string_view key, loaded value, CompletionToken&& token) {
    return detail::initiate<CompletionToken, void>(
        token, executor_,
        [this, key = stored_key(key), entry = stored_entry(std::move(value.value)),
         expiry = value.expiry](detail::callback done) {
          start_set(key, entry, expiry, std::move(done));
        });
  }

  /// Asynchronous remove(), with the signature `void(result<>)`.
  template <class CompletionToken>
  auto async_remove(std::string_view key, CompletionToken&& token) {
    return detail::initiate<CompletionToken, void>(
        token, executor_, [this, key = stored_key(key)](detail::callback done) {
          start_set(key, {}, {}, std::move(done));
        });
  }

  /// The name of the member that owns the key at the moment, if any.
  std::optional<std::string> owner(std::string_view key) const;

  /// This member's counters since the cache was constructed.
  cache_stats stats() const;

 private:
  cache(cache_node& shared, const std::string& name,
        std::function<void(std::vector<pending_load>)> load, bool batches, cache_options settings);

  /// The key with the cache's name in front. Throws if it is empty or too large.
  std::string stored_key(std::string_view key) const;
  std::vector<std::string> stored_keys(std::vector<std::string> keys) const;
  static std::string stored_entry(std::optional<std::string> value);
  void start_get(const std::string& key, milliseconds timeout, detail::value_callback done);
  void start_get_many(const std::vector<std::string>& keys, milliseconds timeout,
                      std::function<void(results)> done);
  void start_set(std::string key, std::string_view entry, std::optional<milliseconds> expiry,
                 detail::callback done);

  asio::any_io_executor executor_;
  std::shared_ptr<detail::cache_engine> engine_;
};

}  // namespace lifering::shards
