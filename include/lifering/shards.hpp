// Keys with something behind them: a request reaches its key's owner, and entries follow their keys
// when members come and go. Link lifering::shards.
//
//     cluster.start();
//     cluster.join(seeds, error);
//     lifering::shards::cache users(cluster, [](const std::string& id) { return query(id); });
//     std::string user = co_await users.async_get(id, asio::use_awaitable);  // or users.get(id)
//
// For other services, implement a store (<lifering/store.hpp>) and put a node on it:
//
//     lifering::shards::node node(cluster, my_store, {.replicas = 2});
//     node.wait_balanced(30s);
//     std::string response = node.write("key", "any bytes");
//     node.leave(30s);
//     cluster.leave();
//
// Guarantees:
//   - The requests for one key are linearizable, through whichever nodes they are made. No clock
//     orders writes; leases only need clocks whose rates differ by less than 6 %.
//   - Joins, leaves, drains and changes of weight lose no entry, even many at once.
//   - A node that crashes, or is frozen or cut off until gossip declares it failed, is expelled. If
//     all holders of a shard are, its entries become absent; they never revert to older values. A
//     node that was expelled drops its entries and joins again by itself.
//   - In a partition, only the side with a majority serves. Run three nodes or more: of two, the
//     younger has no majority while the older is frozen or cut off. It does survive its crash.
//
// Limits:
//   - After `options::partition_timeout` a minority serves too, as do nodes that start without
//     finding the others. When two such groups meet, the smaller drops its entries, and so its
//     writes are undone. A firewall that rejects connections looks like a crash, with that result.
//     A node that hears no member at all doesn't serve, unless `take_all_when_isolated` is set.
//   - While a node is silent but not yet expelled, writes to its shards fail and nothing moves.
//   - A backup that takes over is the shard's only holder until it has copied it anew. So more than
//     two replicas cover failures at the same time, but not those during that copy.
//
// Shards are placed by the members' names, weights and zones. node::owner() equals cluster::owner()
// only if the cluster's placement is `slots` with `segments` equal to `options::shard_bits`.
// Every node connects to every other, which suits clusters of up to about a hundred. If the cluster
// encrypts its packets, these connections are authenticated and encrypted with the same keyring.
#pragma once

#include <chrono>
#include <cstddef>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/store.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace lifering::shards {

static_assert(ASIO_VERSION == LIFERING_ASIO_VERSION,
              "lifering::shards needs the version of Asio that it was built with.");

namespace detail {

class engine;
class cache_engine;
using callback = std::function<void(std::error_code, std::string)>;

/// Calls `begin` with a callback that posts the token's handler. `Results` is std::string or empty.
template <class CompletionToken, class... Results, class Begin>
auto initiate(std::remove_reference_t<CompletionToken>& token, asio::any_io_executor fallback,
              Begin begin) {
  auto initiation = [fallback = std::move(fallback)](auto handler, Begin start) {
    using posted =
        cluster_detail::posted_completion<decltype(handler), std::error_code, Results...>;
    auto work = asio::make_work_guard(handler, fallback);
    auto held = std::make_shared<std::pair<decltype(handler), decltype(work)>>(std::move(handler),
                                                                               std::move(work));
    start([held = std::move(held)](std::error_code error, [[maybe_unused]] std::string bytes) {
      asio::post(held->second.get_executor(),
                 posted{std::move(held->first), {error, Results(std::move(bytes))...}});
      held->second.reset();
    });
  };
  return asio::async_initiate<CompletionToken, void(std::error_code, Results...)>(
      std::move(initiation), token, std::move(begin));
}

}  // namespace detail

/// This member's part of a sharded service. It takes the share of the shards that the member's
/// weight says, and none unless its phase is `serving`.
///
/// Threads: every function may be called from any thread, but not by the store or the log sink. The
/// node has one thread, "lifering-shards". Completion handlers are posted to their associated
/// executor, by default the cluster's. Requests can't be canceled, and those that are under way
/// together are not ordered.
///
/// Errors are thrown as std::system_error unless you pass an std::error_code.
///   - Not executed: unreachable (no holder, backup or majority answers); busy; empty_key;
///     message_too_large; stopped.
///   - Perhaps executed, even later: timed_out (the deadline passed, or a holder fell silent).
///   - Executed: std::errc::io_error (the store threw); std::errc::value_too_large (its response).
class LIFERING_API node {
 public:
  using milliseconds = std::chrono::milliseconds;

  /// Opens the port and publishes it in member::services. The cluster must have been started, and
  /// the store must be empty; both must outlive the node. Let the cluster join before the first
  /// request or wait_balanced(): a node that then knows no other takes all shards, empty.
  /// Throws std::system_error: invalid_option; invalid_address; address_in_use; not_started.
  node(cluster& members, store& entries, options settings = {});

  /// Stops without handing over, and fails pending requests. The node also stops with its cluster.
  ~node();

  node(const node&) = delete;
  node& operator=(const node&) = delete;

  /// Returns what store::read() answers at the key's owner. Takes one round trip, or at most three
  /// while the shard moves. Concurrent equal reads share a request. The timeout, at most an hour,
  /// defaults to `options::request_timeout`.
  std::string read(std::string key, std::string request, milliseconds timeout = {});
  std::string read(std::string key, std::string request, std::error_code& error,
                   milliseconds timeout = {});

  /// Returns what store::write() answers at the key's owner, once all backups have the entry.
  std::string write(std::string key, std::string request, milliseconds timeout = {});
  std::string write(std::string key, std::string request, std::error_code& error,
                    milliseconds timeout = {});

  /// Erases all entries everywhere, shard by shard. After an error, some shards may be unchanged.
  void clear();
  void clear(std::error_code& error);

  /// Asynchronous read() and write(), with the signature `void(std::error_code, std::string)`.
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

  /// Asynchronous clear(), with the signature `void(std::error_code)`.
  template <class CompletionToken>
  auto async_clear(CompletionToken&& token) {
    return detail::initiate<CompletionToken>(
        token, executor_, [this](detail::callback done) { start_clear(std::move(done)); });
  }

  /// read() on the calling thread, if this node owns the key and can answer at once.
  std::optional<std::string> try_read(std::string_view key, std::string_view request);

  /// Waits until this node serves and holds exactly its share: after a join, or after the cluster's
  /// drain(), ready() or set_weight(). False at the timeout, or if stopped. Requests need not wait
  /// for this, but the next step of a rolling restart should.
  bool wait_balanced(milliseconds timeout);

  /// Hands all shards over while it keeps serving, and stops; call cluster::leave() afterwards.
  /// False if it stopped at the timeout instead, or before. The last node's entries go nowhere.
  bool leave(milliseconds timeout);

  /// The name of the member that owns the key's shard at the moment, if any.
  std::optional<std::string> owner(std::string_view key) const;

  /// State, progress of moves, and counters. Linear in the number of shards.
  status stats() const;

 private:
  friend class detail::cache_engine;

  template <class CompletionToken>
  auto initiate(auto start, std::string& key, std::string& request, milliseconds timeout,
                std::remove_reference_t<CompletionToken>& token) {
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
  std::unique_ptr<detail::engine> engine_;
};

/// Give all members the same values, except for the limits on memory and threads.
struct LIFERING_API cache_options {
  /// Bytes of the entries that this member holds, backups included. Near copies may take an eighth
  /// more. At least 64 KiB.
  std::size_t memory = std::size_t{64} << 20;

  /// How long a loaded value is kept. Up to ten years; 0 keeps it until it is evicted or removed.
  std::chrono::milliseconds expiry{0};

  /// How long a member reuses a value from another, so that a hot key doesn't overload its owner.
  /// remove() takes this long, and a value may outlast its expiry by as much. 0 (never) to 1 min.
  std::chrono::milliseconds near_time{100};

  /// If a member hasn't loaded a key after this long, another may try. 10 ms to 1 h.
  std::chrono::milliseconds load_timeout{10000};

  /// Threads that call the loader, 1 to 1024.
  unsigned loaders = 8;

  options node{.name = "cache"};

  /// The first option that is out of range, if any.
  std::optional<problem> validate() const;
};

/// A read-through cache over the whole cluster, like groupcache. However many callers on however
/// many members ask for a missing key, one of those members loads it, once. While the key's owner
/// is unreachable, each member loads for itself.
///
/// Threads and errors are as for node.
class LIFERING_API cache {
 public:
  /// Returns a key's value. Called on several threads at once; may block, but must not wait for
  /// this cache. If it throws, the waiting callers on this member get the code of the
  /// std::system_error, or else std::errc::io_error, and nothing is cached.
  using loader = std::function<std::string(const std::string& key)>;

  /// See node's constructor.
  cache(cluster& members, loader load, cache_options settings = {});

  /// Waits for running loaders, and fails pending calls. Call leave() first to hand over.
  ~cache();

  /// The key's value. Errors: the loader's; empty_key; message_too_large; busy; stopped.
  std::string get(std::string key);
  std::string get(std::string key, std::error_code& error);

  /// After this has succeeded, no get() that begins on any member returns a value whose load began
  /// before this call. Call it after changing what the loader reads.
  void remove(std::string key);
  void remove(std::string key, std::error_code& error);

  /// Asynchronous get(), with the signature `void(std::error_code, std::string)`.
  template <class CompletionToken>
  auto async_get(std::string key, CompletionToken&& token) {
    return detail::initiate<CompletionToken, std::string>(
        token, executor_, [this, key = std::move(key)](detail::callback done) mutable {
          start_get(std::move(key), std::move(done));
        });
  }

  /// Asynchronous remove(), with the signature `void(std::error_code)`.
  template <class CompletionToken>
  auto async_remove(std::string key, CompletionToken&& token) {
    return detail::initiate<CompletionToken>(
        token, executor_, [this, key = std::move(key)](detail::callback done) mutable {
          start_remove(std::move(key), std::move(done));
        });
  }

  /// node::leave(), after the running loads for which other members may be waiting.
  bool leave(std::chrono::milliseconds timeout);

  /// For wait_balanced(), owner() and stats().
  shards::node& node() noexcept;
  memory_store::usage used() const noexcept;

 private:
  void start_get(std::string key, detail::callback done);
  void start_remove(std::string key, detail::callback done);

  asio::any_io_executor executor_;
  std::unique_ptr<detail::cache_engine> engine_;
};

}  // namespace lifering::shards
