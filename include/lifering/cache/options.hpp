// The options and the counters of <lifering/cache.hpp>.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <optional>
#include <string>

namespace lifering {

/// The options of a cache_node. All nodes that are to share their entries must have the same `name`
/// and `shard_bits`. The other options may differ, so a rolling restart can change them.
struct LIFERING_API cache_node_options {
  /// The limit for the entries of all caches that this member holds as owner or backup, in bytes;
  /// at least 64 KiB. Local copies of other members' values (see `cache_options::near_time`) may
  /// take an eighth of this in addition. After a burst of values of 128 KiB or more, the cache
  /// calls glibc's malloc_trim(), so that the process shrinks again. A value that exceeds its
  /// owner's limit is loaded by each member that wants it.
  std::size_t memory = std::size_t{64} << 20;

  /// The node publishes its address under this name in member::services, which is how the nodes
  /// find each other. 1 to 64 bytes. It is also the name of the ring that says where keys belong,
  /// so a pin on `cluster.ring(name)` moves the key's whole shard, with its entries.
  std::string name = "cache";

  /// The `IP:PORT` on which the node listens for TCP connections from other nodes. With port 0 the
  /// system chooses a port. The cluster's `allow` list also applies to these connections.
  ///
  /// Empty means the cluster's IP address and its port plus 1000, so 8946 by default; a second node
  /// of the same member needs another port. If the cluster's port is 0 or above 64535, the system
  /// chooses. If the cluster runs on a `transport`, such as testing::network, so does the node; see
  /// transport::another_port().
  std::string bind{};

  /// The `IP:PORT` at which other nodes can reach this one. Empty means the address in `bind`; if
  /// that is 0.0.0.0 or [::], the IP address that the cluster advertises is used.
  std::string advertise{};

  /// How many members hold each entry, the owner included; 1 to 8. set() and remove() wait for all
  /// of them. While nodes differ in this option, the greatest value applies. With 1, a member that
  /// crashes takes its share of the entries with it, each time.
  unsigned replicas = 1;

  /// The base-2 logarithm of the number of shards, 1 to 16. Allow at least 50 shards for each
  /// member. A node that differs from the running ones only loads until they are gone,
  /// and its log and `lifering status` say why.
  unsigned shard_bits = 10;

  /// How long set() and remove() wait for the holders of their key. 1 ms to 1 h.
  std::chrono::milliseconds request_timeout{5000};

  /// If another node has not answered a ping for this long, reads stop waiting for it: they go to a
  /// backup, or else get() loads the key. The same holds for a node that answers pings, but is
  /// twice this time behind with requests. set() and remove() wait until `request_timeout`. 10 ms
  /// to 1 h.
  std::chrono::milliseconds peer_timeout{500};

  /// A node may serve requests for this long after a majority of the nodes last answered its pings.
  /// The others wait equally long before they take over from it while it may still be running, so
  /// that a shard never has two owners. A lease is renewed four times in this period; with more
  /// than five nodes, only while it is needed. 100 ms to 1 min, and at least four round-trip times.
  ///
  /// Hits check the lease by a coarse clock. So if a virtual machine was paused until its member
  /// was removed, a hit in the first milliseconds afterwards may return a replaced value.
  std::chrono::milliseconds lease{1000};

  /// For this long, nodes that can't reach a majority only load, and their set() and remove() fail.
  /// Then they start an empty cache of their own, and changes reach only their own side. From twice
  /// `lease` to ten years.
  ///
  /// Once the network has healed, the losing side erases the keys that it has changed, and is
  /// balanced when that is done. It misses those whose owner has stopped or been removed.
  ///
  /// Separate caches also form if members start while no seed answers or refuses for 10 s, and
  /// behind a firewall that rejects connections. If they differ in `shard_bits`, the smaller one
  /// stops caching but erases nothing; if they can't read each other's version, both go on.
  std::chrono::milliseconds partition_timeout{30000};

  /// The rate limit for copying entries to new holders. It applies to the whole cluster, and so
  /// also to any single new owner. The previous owner serves a shard until its copy is complete. 1
  /// to 10^12, or 0 for no limit.
  std::uint64_t move_bytes_per_second = 256 << 20;

  /// The limit for the gets that wait on this member, and separately for the requests of other
  /// nodes that wait here. Further ones fail with errc::busy. So that another member's load can't
  /// cause that, gets stop waiting for it once popular keys have taken half of the places, and this
  /// member loads those keys too. 1 to 10,000,000.
  std::size_t requests_max = 65536;

  /// The first option that is out of range, if any.
  std::optional<problem> validate() const;
};

/// The options of a cache. They may differ between members, but see `near_time`.
struct LIFERING_API cache_options {
  /// How long a value or a "not found" is kept, unless it has an expiry of its own. Up to ten
  /// years; 0 keeps it until it is evicted or removed.
  std::chrono::milliseconds expiry{0};

  /// A get() within this time before a value expires returns the value, and has it loaded anew in
  /// the background. So no caller of a popular key waits. Choose more than a load takes. At most
  /// half of a value's lifetime is used. Up to ten years; 0 is off.
  std::chrono::milliseconds refresh_ahead{0};

  /// For this long after a value has expired, get() returns it instead of an error if the loader
  /// fails or is too slow, as HTTP's stale-if-error does. After a failure, callers get the value at
  /// once, and the loader is tried about once a second. Up to ten years; 0 is off.
  std::chrono::milliseconds stale_if_error{0};

  /// How long a member reuses its local copy of a value that another member owns, so that a popular
  /// key doesn't overload its owner. Afterwards it asks again, and an unchanged value of 1 KiB or
  /// more is not sent again. Up to 1 min; 0 asks every time.
  ///
  /// set() and remove() wait this long for the copies to expire, so while members differ, a copy
  /// may outlast them by the difference. A value may be returned for this long after its `expiry`.
  std::chrono::milliseconds near_time{100};

  /// A load that has not ended after this long is given up, and the key is loaded anew for those
  /// who still wait. This is also the default timeout of cache::get(). 10 ms to 1 h.
  std::chrono::milliseconds load_timeout{10000};

  /// How many calls of the loader may run at once on this member, 1 to 1024. Up to 1024 calls that
  /// have exceeded `load_timeout` don't count. Threads are started as needed, and end when idle.
  unsigned loaders = 128;

  /// The first option that is out of range, if any.
  std::optional<problem> validate() const;
};

/// The state of a cache_node, and its counters since it was constructed.
struct cache_node_stats {
  bool serving = false;          ///< It has a lease, or is idle and expects to get one at once.
  bool balanced = false;         ///< All nodes agree on the set of nodes, and `shards_moving` is 0.
  std::size_t nodes = 0;         ///< The number of nodes that share entries, including this one.
  std::size_t shards_owned = 0;  ///< The number of shards that this node owns.
  std::size_t shards_held = 0;   ///< Shards of which it is the owner or a backup.
  std::size_t shards_moving = 0;  ///< Shards that still have to move to this node or away from it.
  std::size_t entries = 0;        ///< The entries that it holds as owner or backup.
  std::size_t bytes = 0;          ///< Their keys, their values and 80 bytes for each.

  std::uint64_t evictions = 0;         ///< Entries that were dropped to make room.
  std::uint64_t entries_sent = 0;      ///< Entries sent while copying shards.
  std::uint64_t entries_received = 0;  ///< Entries received in copies or as a backup.
  std::uint64_t shards_lost = 0;   ///< Shards started empty because all their holders were gone.
  std::uint64_t forwarded = 0;     ///< Requests sent to another node.
  std::uint64_t redirected = 0;    ///< Requests sent again because their shard had moved.
  std::uint64_t shared_reads = 0;  ///< In lifering-cache: reads that shared a response.
  std::uint64_t backup_reads = 0;  ///< Reads answered here because the owner was silent.
  std::uint64_t failed = 0;        ///< Requests that ended with an error.
  std::uint64_t resets = 0;        ///< How often it had to drop its entries and join again.
};

/// What one member has counted for one cache. /metrics and the status page show it as `cache_hits`
/// and so on. Evictions and moves are counted for the whole cache_node, as `shards_evictions` and
/// `shards_moved_entries`.
struct cache_stats {
  std::uint64_t hits = 0;  ///< Gets answered without a load, by this member or by the key's owner.
  std::uint64_t misses = 0;         ///< Gets that waited for a load, or in vain.
  std::uint64_t loads = 0;          ///< Keys that this member has passed to the loader.
  std::uint64_t load_failures = 0;  ///< Loads that failed or exceeded `load_timeout`.
};

/// A short description for logs and test reports. `std::cout << value` prints the same text.
LIFERING_API std::string to_string(const cache_node_options& settings);
LIFERING_API std::string to_string(const cache_options& settings);
LIFERING_API std::string to_string(const cache_node_stats& state);
LIFERING_API std::string to_string(const cache_stats& counted);

}  // namespace lifering
