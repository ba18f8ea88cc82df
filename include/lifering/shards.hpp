// Sharded data on a cluster. A request is routed to the member that owns its key, and the stored
// entries move to their new owners when members come and go. Link lifering::shards.
//
// For a cache that loads missing values, use <lifering/cache.hpp>, which is built on this. For any
// other service, implement a store (<lifering/store.hpp>) and run a node on it:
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
//   - A node is removed when it crashes, or when it is frozen or cut off for so long that gossip
//     declares it failed. If all holders of a shard are removed, the shard's entries are lost;
//     they never go back to older values. A removed node that comes back drops its entries and
//     joins again by itself.
//   - In a network partition, only the side that has a majority of the nodes serves requests. If
//     both sides are equally large, the side with the oldest node serves. Shards whose holders are
//     all on the other side start again empty there.
//   - A network outage in which no side serves loses nothing. A broken link between two nodes is
//     bridged by a third.
//   - A node that crashes again and again, or that reaches only a few others, doesn't keep the
//     others from serving their shards. Nor do newcomers that die before they have had a weight.
//   - Run at least three nodes. With two, the node that started later stops serving while the older
//     one is frozen or cut off. It does carry on if the older node's process crashes, because a
//     refused connection proves that the process is gone.
//
// Limits:
//   - After `options::partition_timeout`, a minority starts to serve as well. A node that hears
//     from no member at all keeps its entries but doesn't serve, unless the cluster's option
//     `take_all_when_isolated` is set.
//   - Nodes found a group of their own if no seed has answered or refused within the cluster's
//     `protocol.stream_timeout`, or if they are the majority and have failed to connect to the
//     other nodes for `partition_timeout`. A firewall that rejects connections looks like a crash,
//     and can split a group too.
//   - When two such groups meet, one drops its entries: the minority, or else a group that is
//     empty, a single node, or the younger group. It then erases in the other group the keys that
//     it has changed, or after 2 MiB of them their whole shards. Until its nodes are balanced, a
//     replaced value can be read and a new write be erased. The changes of a node that has stopped
//     or been removed meanwhile are not erased.
//   - While a node doesn't answer but is not yet removed, writes to its shards wait, and no shards
//     move. If gossip still reaches it, it is removed after ten times `options::lease`.
//   - If half of the nodes or more crash at once, the rest may wait for `partition_timeout`.
//   - After a backup has taken over a shard, it is the only holder until it has copied the shard to
//     new backups. More than two replicas therefore protect against nodes that fail at the same
//     time, but not against a further failure during that copy.
//
// A shard is a segment of the service's named ring, `cluster.ring(options::name)`. Once all moves
// have ended, node::owner(), that ring and `lifering owner --ring NAME` name the same member. A pin
// on that ring (<lifering/cluster/routing.hpp>) moves the key's whole shard, with its entries.
//
// Every node connects to every other, which suits clusters of up to about a hundred members. Up to
// five nodes ping each other all the time. With more, an idle node sends about ten packets a
// second, gossip included, and its first request after a pause waits for two more round trips. If
// the cluster encrypts its packets, these connections are authenticated and encrypted with the same
// keyring. A node believes only nodes whose id it has confirmed by dialing an address that gossip
// has announced. Without a key, anybody can join gossip and announce one.
#pragma once

#include <chrono>
#include <lifering/cache.hpp>
#include <lifering/cluster.hpp>
#include "cache/store/store.hpp"
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lifering::shards {

namespace detail {
class node_shell;
struct node_access;
}  // namespace detail

/// This member's part of a sharded service. It takes a share of the shards in proportion to the
/// member's weight, but only while the member's phase is `serving`.
///
/// Threads. Every function may be called from any thread, except from within the store or the log
/// sink. The node runs one thread of its own, "lifering-shards". <lifering/asio.hpp> has the
/// asynchronous forms of read(), read_many(), write() and clear(). Requests can't be canceled, and
/// requests that overlap in time may be executed in any order.
///
/// Errors. An empty key throws std::system_error with errc::empty_key. A key above `key_size_max`
/// or a request above `value_size_max` throws errc::message_too_large. The `async_` functions throw
/// these too, before they start anything. All other errors are returned, and their code tells
/// whether the request was executed:
///   - Not executed: errc::unreachable (the shard's holders, or a majority of the nodes, don't
///     answer), errc::busy (too many requests are waiting) and errc::stopped.
///   - Perhaps executed, possibly even later: errc::timed_out (the deadline passed, or the owner
///     was removed).
///   - Executed: std::errc::io_error (the store threw an exception) and std::errc::value_too_large
///     (the store's response exceeds `value_size_max`).
class LIFERING_API node {
 public:
  /// The unit of all timeouts.
  using milliseconds = std::chrono::milliseconds;
  /// One result for each read of read_many(), in the same order.
  using results = std::vector<result<std::string>>;

  /// Opens the node's TCP port and publishes its address in member::services. The cluster must have
  /// been started and the store must be empty. Both must outlive the node.
  ///
  /// Join the cluster before the first request and before wait_balanced(). A node that knows no
  /// other node at that moment concludes that it is the first, and takes all shards, empty. It
  /// waits with that while a seed has neither answered nor refused; see extension::may_found().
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
  /// request. The timeout is at most an hour, and `options::request_timeout` if none is given.
  result<std::string> read(std::string key, std::string request,
                           std::optional<milliseconds> timeout = {});

  /// Does a read() for each pair of a key and a request, and returns when all have ended. Up to 256
  /// keys of one owner share a message, which takes much less processor time than separate reads,
  /// and counts once towards `options::requests_max`. Keys that the owner can't answer at once, as
  /// during a move, are asked for singly. Each read succeeds or fails by itself, and together they
  /// are no snapshot. The timeout is as for read(), and is for the whole call.
  results read_many(std::vector<std::pair<std::string, std::string>> reads,
                    std::optional<milliseconds> timeout = {});

  /// Calls store::write() at the key's owner, and returns its response as soon as all backups have
  /// the changed entry. If a holder or the majority doesn't answer, it waits until its timeout,
  /// which is as for read().
  result<std::string> write(std::string key, std::string request,
                            std::optional<milliseconds> timeout = {});

  /// Erases all entries on all nodes, shard by shard. After an error, some shards may still have
  /// their entries.
  result<> clear();

  /// Like read(), but never waits. If this node owns the key and may serve it right now, calls the
  /// store on the calling thread and returns its response. Otherwise returns nothing.
  std::optional<std::string> try_read(std::string_view key, std::string_view request);

  /// Waits until this node serves requests and holds exactly the shards that it should. Call it
  /// after a join, or after the member's phase or weight has changed. Requests need not wait for
  /// this, but the next step of a rolling restart should. Fails with errc::timed_out or
  /// errc::stopped.
  result<> wait_balanced(milliseconds timeout);

  /// Hands all shards over to the other nodes while it continues to serve requests, and then stops.
  /// cluster::leave() does that too, so call this only to end the node before its member. At the
  /// timeout the node stops anyway, and the result is errc::timed_out. It is errc::unreachable if
  /// the node is removed meanwhile, and errc::stopped if it had already stopped. The entries of the
  /// last node of a service are lost.
  result<> leave(milliseconds timeout);

  /// The name of the member that owns the key's shard at the moment, if any.
  std::optional<std::string> owner(std::string_view key) const;

  /// The node's state, the progress of moves, and its counters. The time is linear in the number of
  /// shards.
  status stats() const;

 private:
  friend struct detail::node_access;
  explicit node(std::unique_ptr<detail::node_shell> shell);

  std::unique_ptr<detail::node_shell> shell_;
};

// The earlier names of what is now in <lifering/cache.hpp>.
using lifering::async_loader;
using lifering::batch_loader;
using lifering::cache;
using lifering::cache_node;
using lifering::cache_node_options;
using lifering::cache_options;
using lifering::cache_stats;
using lifering::loaded;
using lifering::pending_load;

}  // namespace lifering::shards
